"""Where a returned message goes: behind the others for SQS, or with `rotate_returned`."""

import pytest

from beanstalkd_support import BeanstalkdTest
from sqs_queue_support import SqsQueueTest

GROUPS = ["poison", "b", "c"]


class Sqs(SqsQueueTest):
    def test_groups_take_turns_after_a_release_or_a_timeout(self) -> None:
        for timeout in (600, 0):
            url = self.create(f"q{timeout}.fifo", ContentBasedDeduplication="true")
            for group in GROUPS:
                self.post(url, group, MessageGroupId=group)
            self.post(url, "behind the poison", MessageGroupId="poison")
            received = []
            for _ in range(6):
                (message,) = self.receive(url, 1, VisibilityTimeout=timeout)
                received.append(message["Body"])
                if timeout:
                    self.hide(url, message, 0)
            self.assertEqual(received, GROUPS * 2)


@pytest.mark.nightly("long-operations")
class Beanstalkd(BeanstalkdTest):
    def test_other_consumers_opt_in(self) -> None:
        connection = self.connect()
        jobs = [connection.put(group.encode()) for group in GROUPS]

        def fail_next() -> int:
            job = int(connection.call("reserve").split()[1])
            self.assertEqual(connection.call(f"release {job} 1024 0"), "RELEASED")
            return job

        self.assertEqual([fail_next() for _ in range(3)], [jobs[0]] * 3)
        self.bessemer("queue", "create", "default", "--rotate-returned")
        self.assertTrue(self.ok(self.call("GET", f"{self.v1}/queues/default"))["rotate_returned"])
        self.assertEqual([fail_next() for _ in range(6)], jobs * 2)
        self.bessemer("queue", "create", "default", "--rotate-returned=false")
        self.assertEqual([fail_next() for _ in range(3)], [jobs[0]] * 3)
