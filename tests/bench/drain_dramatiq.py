"""Dramatiq's application of `jobs_drain.py`. As a script, it submits COUNT jobs of SECONDS each."""

import os
import sys

import drain_job
import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

# More than the threads of a process.
OPTIONS = "max_connections=1000"

broker = RedisBroker(url=f"{os.environ['REDIS_URL']}/0?{OPTIONS}")
broker.add_middleware(Results(backend=RedisBackend(url=f"{os.environ['REDIS_URL']}/1?{OPTIONS}")))
dramatiq.set_broker(broker)

job = dramatiq.actor(drain_job.work, store_results=True)

if __name__ == "__main__":
    for number in range(int(sys.argv[1])):
        job.send(number, float(sys.argv[2]))
