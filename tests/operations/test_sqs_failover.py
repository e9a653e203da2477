"""What continues when the leader dies: move tasks, and the long polls of other nodes."""

import concurrent.futures

import pytest

import sqs_support
from testkit import ClusterTest, wait_until

MESSAGES = 30


class FailoverTest(ClusterTest):
    @pytest.mark.slow
    def test_the_next_leader_finishes_a_move_task_and_wakes_a_long_poll(self):
        sqs_support.start_nodes(self, 3, runner_slots=0)
        self.create_project("p")
        key, leader = sqs_support.create_key(self.nodes[0], "p"), self.leader()
        survivor = next(node for node in self.nodes if node is not leader)
        sqs = sqs_support.client(survivor.url, key, retries={"total_max_attempts": 5})
        self.addCleanup(sqs.close)
        dead, idle = (sqs.create_queue(QueueName=name)["QueueUrl"] for name in ("dead", "idle"))
        arn = f"arn:aws:sqs:{sqs_support.REGION}:{key.account}:"
        policy = {"RedrivePolicy": f'{{"deadLetterTargetArn":"{arn}dead","maxReceiveCount":5}}'}
        work = sqs.create_queue(QueueName="work", Attributes=policy)["QueueUrl"]
        bodies = [str(number) for number in range(MESSAGES)]
        for first in range(0, MESSAGES, 10):
            entries = [{"Id": body, "MessageBody": body} for body in bodies[first : first + 10]]
            sqs.send_message_batch(QueueUrl=dead, Entries=entries)
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(1))
        poll = pool.submit(sqs.receive_message, QueueUrl=idle, WaitTimeSeconds=20)

        sqs.start_message_move_task(
            SourceArn=arn + "dead", DestinationArn=arn + "work", MaxNumberOfMessagesPerSecond=10
        )
        leader.kill()
        self.leader()
        sqs.send_message(QueueUrl=idle, MessageBody="late")
        self.assertEqual([message["Body"] for message in poll.result()["Messages"]], ["late"])

        def ended():
            (task,) = sqs.list_message_move_tasks(SourceArn=arn + "dead")["Results"]
            return task["Status"] != "RUNNING" and task

        task = wait_until("the move task ends", 60, ended)
        self.assertEqual(task["Status"], "COMPLETED")
        self.assertEqual(task["ApproximateNumberOfMessagesMoved"], MESSAGES)
        moved = []
        while page := sqs.receive_message(QueueUrl=work, MaxNumberOfMessages=10).get("Messages"):
            moved += [message["Body"] for message in page]
        self.assertEqual(moved, bodies)
