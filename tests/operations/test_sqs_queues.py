"""The SQS actions on queues, through boto3."""

import json

from sqs_queue_support import INVALID, QUEUE_MISSING, SqsQueueTest, bodies, string
from sqs_support import call_json
from testkit import wait_until

NOT_FOUND = "ResourceNotFoundException"


def every_parameter(url):
    """One request body that all actions on a queue URL can parse."""
    entry = {"Id": "a", "MessageBody": "a", "ReceiptHandle": "a", "VisibilityTimeout": 0}
    return {
        **entry,
        "QueueUrl": url,
        "Entries": [entry],
        "Attributes": {"DelaySeconds": "1"},
        "Tags": {"a": "b"},
        "TagKeys": ["a"],
        "Label": "a",
        "AWSAccountIds": ["111122223333"],
        "Actions": ["*"],
    }


class Queues(SqsQueueTest):
    def test_a_queue_is_created_found_purged_and_deleted(self):
        url = self.create()
        self.assertEqual(url, f"{self.node.url}/{self.key.account}/q")
        found = self.sqs.get_queue_url(QueueName="q", QueueOwnerAWSAccountId=self.key.account)
        self.assertEqual(found["QueueUrl"], url)
        attributes = self.attributes(url)
        created = attributes.pop("CreatedTimestamp")
        self.assertRegex(created, r"^\d{10}$")
        self.assertEqual(attributes.pop("LastModifiedTimestamp"), created)
        expected = {
            "QueueArn": self.arn("q"),
            "ApproximateNumberOfMessages": "0",
            "ApproximateNumberOfMessagesNotVisible": "0",
            "ApproximateNumberOfMessagesDelayed": "0",
            "VisibilityTimeout": "30",
            "MaximumMessageSize": "1048576",
            "MessageRetentionPeriod": "345600",
            "DelaySeconds": "0",
            "ReceiveMessageWaitTimeSeconds": "0",
            "SqsManagedSseEnabled": "false",
        }
        self.assertEqual(attributes, expected)
        self.assertNotIn("Attributes", self.sqs.get_queue_attributes(QueueUrl=url))

        for address in ("q", f"https://elsewhere.example/{self.key.account}/q"):
            self.post(address)
        self.post(url, DelaySeconds=900)
        self.receive(url, 1)
        self.assertEqual(self.counts(url), (1, 1, 1))
        self.sqs.purge_queue(QueueUrl=url)
        self.assertEqual(self.counts(url), (0, 0, 0))
        self.sqs.delete_queue(QueueUrl=url)
        with self.assertRaises(self.sqs.exceptions.QueueDoesNotExist):
            self.sqs.get_queue_url(QueueName="q")

    def test_no_action_but_create_creates_a_queue(self):
        parameters = every_parameter(f"{self.node.url}/{self.key.account}/missing")
        model = self.sqs.meta.service_model
        self.assertEqual(len(model.operation_names), 23)
        for action in model.operation_names:
            if "QueueUrl" in model.operation_model(action).input_shape.members:
                with self.subTest(action):
                    reply = call_json(self.node.url, self.key, action, parameters)
                    self.assertEqual((reply.status, reply.code), (400, QUEUE_MISSING))
                    expected = {
                        "__type": "com.amazonaws.sqs#QueueDoesNotExist",
                        "message": "The specified queue does not exist.",
                    }
                    self.assertEqual(reply.json(), expected)
        self.assertNotIn("QueueUrls", self.sqs.list_queues())

    def test_each_action_needs_its_permission_for_its_queue(self):
        dead = self.create("dead")
        self.create(RedrivePolicy=self.redrive_policy("dead"))
        parameters = every_parameter(dead) | {
            "QueueName": "dead",
            "SourceArn": self.arn("dead"),
            "DestinationArn": self.arn("q"),
            "TaskHandle": f"{self.key.account}:dead:6d6f7665{0:016}",
        }
        actions = self.sqs.meta.service_model.operation_names
        describing = "GetQueueUrl GetQueueAttributes ListQueues ListDeadLetterSourceQueues"
        reading = "ListQueueTags ListMessageMoveTasks"
        consuming = """ReceiveMessage DeleteMessage DeleteMessageBatch ChangeMessageVisibility
            ChangeMessageVisibilityBatch ListMessageMoveTasks CancelMessageMoveTask"""
        managing = """CreateQueue SetQueueAttributes PurgeQueue DeleteQueue TagQueue UntagQueue
            ListQueueTags AddPermission RemovePermission"""
        elsewhere = [f"{action}:q" for action in ("read", "post", "consume", "manage")]
        for settings, allowed in [
            ({"allow": ["invoke:*"]}, ""),
            ({"allow": elsewhere}, "ListQueues"),
            ({"role": "reader"}, f"{describing} {reading}"),
            ({"allow": ["read:dead"]}, f"{describing} {reading}"),
            ({"allow": ["post:dead"]}, f"{describing} SendMessage SendMessageBatch"),
            ({"allow": ["consume:dead"]}, f"{describing} {consuming}"),
            (
                {"allow": ["consume:dead", "post:q"]},
                f"{describing} {consuming} StartMessageMoveTask",
            ),
            ({"allow": ["manage:dead"]}, f"{describing} {managing}"),
            ({"role": "member"}, " ".join(set(actions) - {"DeleteQueue"})),
        ]:
            with self.subTest(settings):
                key = self.create_key(**settings)
                replies = {
                    name: call_json(self.node.url, key, name, parameters) for name in actions
                }
                passed = {name for name, reply in replies.items() if reply.code != "AccessDenied"}
                self.assertEqual(passed, set(allowed.split()))

    def test_create_compares_only_the_given_attributes(self):
        url = self.create(VisibilityTimeout=5, DelaySeconds=3)
        self.assertEqual(self.create(), url)
        self.assertEqual(self.create(DelaySeconds=3, SqsManagedSseEnabled=False), url)
        for name, value in [("VisibilityTimeout", 6), ("Policy", "{}")]:
            with self.refused("QueueAlreadyExists", f"different value for attribute {name}"):
                self.create(**{name: value})
        self.assertEqual(self.attributes(url)["VisibilityTimeout"], "5")

    def test_attributes_are_set_and_removed(self):
        url = self.create("q.fifo")
        self.create("dead.fifo")
        given = {
            "VisibilityTimeout": "0",
            "DelaySeconds": "900",
            "ReceiveMessageWaitTimeSeconds": "20",
            "MessageRetentionPeriod": "60",
            "MaximumMessageSize": "1024",
            "ContentBasedDeduplication": "true",
            "DeduplicationScope": "messageGroup",
            "FifoThroughputLimit": "perMessageGroupId",
            "Policy": '{"Statement": []}',
            "RedriveAllowPolicy": '{"redrivePermission": "allowAll"}',
            "SqsManagedSseEnabled": "true",
            "KmsMasterKeyId": "alias/aws/sqs",
            "KmsDataKeyReusePeriodSeconds": "60",
        }
        redrive = {"RedrivePolicy": self.redrive_policy("dead.fifo", "7")}
        self.sqs.set_queue_attributes(QueueUrl=url, Attributes=given | redrive)
        found = self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=list(given))
        self.assertEqual(found["Attributes"], given)
        found = self.attributes(url)
        self.assertEqual(found["FifoQueue"], "true")
        expected = json.loads(self.redrive_policy("dead.fifo", 7))
        self.assertEqual(json.loads(found["RedrivePolicy"]), expected)
        removed = dict.fromkeys(["RedrivePolicy", "Policy", "KmsMasterKeyId"], "")
        self.sqs.set_queue_attributes(QueueUrl=url, Attributes=removed)
        self.assertEqual(found.keys() - self.attributes(url).keys(), removed.keys())

    def test_invalid_names_and_attributes_change_nothing(self):
        url = self.create()
        self.create("dead.fifo")
        before = self.attributes(url)
        for name, value, code in [
            ("VisibilityTimeout", "43201", "InvalidAttributeValue"),
            ("VisibilityTimeout", "ten", "InvalidAttributeValue"),
            ("DelaySeconds", "-1", "InvalidAttributeValue"),
            ("ReceiveMessageWaitTimeSeconds", "21", "InvalidAttributeValue"),
            ("MessageRetentionPeriod", "59", "InvalidAttributeValue"),
            ("MaximumMessageSize", "1023", "InvalidAttributeValue"),
            ("Policy", "[", "InvalidAttributeValue"),
            ("Policy", '{"Statement": {"Effect": "Deny"}}', "InvalidAttributeValue"),
            ("RedriveAllowPolicy", '{"redrivePermission": "none"}', "InvalidAttributeValue"),
            ("KmsMasterKeyId", "alias/own", "InvalidAttributeValue"),
            ("FifoQueue", "true", "InvalidAttributeValue"),
            ("ContentBasedDeduplication", "true", "InvalidAttributeName"),
            ("QueueArn", "a", "InvalidAttributeName"),
            ("RedrivePolicy", "{}", INVALID),
            ("RedrivePolicy", self.redrive_policy("missing"), INVALID),
            ("RedrivePolicy", self.redrive_policy("dead.fifo"), INVALID),
            ("RedrivePolicy", self.redrive_policy("q"), INVALID),
            ("RedrivePolicy", self.redrive_policy("q", 0), INVALID),
        ]:
            with self.subTest(name, value=value), self.refused(code):
                attributes = {"DelaySeconds": "5", name: value}
                self.sqs.set_queue_attributes(QueueUrl=url, Attributes=attributes)
        with self.refused("InvalidAttributeName", "Unknown Attribute Colour."):
            self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["Colour"])
        self.assertEqual(self.attributes(url), before)
        for name, fifo in [("a b", ""), ("a" * 81, ""), ("a.b", ""), ("a.fifo", ""), ("a", "true")]:
            with self.subTest(name), self.refused(INVALID):
                attributes = {"FifoQueue": fifo} if fifo else {}
                self.sqs.create_queue(QueueName=name, Attributes=attributes)
        self.assertEqual(len(self.sqs.list_queues()["QueueUrls"]), 2)

    def test_lists_are_paged_and_leave_out_names_that_sqs_lacks(self):
        urls = [self.create(name) for name in ("a1", "a2", "a3", "a4", "b")]
        self.ok(self.call("PUT", f"{self.v1}/queues/a1.native", {}))
        listed = self.sqs.list_queues()
        self.assertEqual((listed["QueueUrls"], listed.get("NextToken")), (urls, None))
        pages = self.sqs.get_paginator("list_queues").paginate(
            QueueNamePrefix="a", PaginationConfig={"PageSize": 2}
        )
        self.assertEqual([page["QueueUrls"] for page in pages], [urls[:2], urls[2:4]])
        for options in ({"MaxResults": 0}, {"MaxResults": 1001}, {"NextToken": "?"}):
            with self.refused(INVALID):
                self.sqs.list_queues(**options)

    def test_tags(self):
        url = self.sqs.create_queue(QueueName="q", tags={"a": "1", "b": "2"})["QueueUrl"]
        self.sqs.tag_queue(QueueUrl=url, Tags={"b": "", "é" * 128: "3"})
        self.sqs.untag_queue(QueueUrl=url, TagKeys=["a", "absent"])
        for tags in ({"": "a"}, {"k" * 129: ""}, {"k": "v" * 257}, {str(n): "" for n in range(49)}):
            with self.refused(INVALID):
                self.sqs.tag_queue(QueueUrl=url, Tags=tags)
        self.assertEqual(self.sqs.list_queue_tags(QueueUrl=url)["Tags"], {"b": "", "é" * 128: "3"})
        self.assertNotIn("Tags", self.sqs.list_queue_tags(QueueUrl=self.create("untagged")))

    def test_a_policy_may_only_allow(self):
        allow = {"Effect": "Allow", "Condition": {"ArnEquals": {"aws:SourceArn": "topic"}}}
        with self.refused("InvalidAttributeValue", "scoped access keys"):
            self.create(Policy=json.dumps({"Statement": [allow, {"Effect": "Deny"}]}))
        self.assertNotIn("QueueUrls", self.sqs.list_queues())
        policy = json.dumps({"Statement": [allow]})
        self.assertEqual(self.attributes(self.create(Policy=policy))["Policy"], policy)

    def test_a_dead_letter_queue_admits_only_the_sources_of_its_policy(self):
        by_queue = {"redrivePermission": "byQueue", "sourceQueueArns": [self.arn("a")]}
        self.create("dead", RedriveAllowPolicy=json.dumps(by_queue))
        self.create("closed", RedriveAllowPolicy='{"redrivePermission": "denyAll"}')
        url = self.create("a", RedrivePolicy=self.redrive_policy("dead"))
        with self.refused(INVALID, "RedriveAllowPolicy"):
            self.create("b", RedrivePolicy=self.redrive_policy("dead"))
        with self.refused(INVALID, "RedriveAllowPolicy"):
            closed = {"RedrivePolicy": self.redrive_policy("closed")}
            self.sqs.set_queue_attributes(QueueUrl=url, Attributes=closed)

    def test_permissions_edit_the_policy(self):
        url = self.create()
        grant = {"AWSAccountIds": ["111122223333"], "Actions": ["SendMessage", "GetQueueUrl"]}
        for label in ("first", "second"):
            self.sqs.add_permission(QueueUrl=url, Label=label, **grant)
        with self.refused(INVALID, "Already exists"):
            self.sqs.add_permission(QueueUrl=url, Label="first", **grant)
        with self.refused("OverLimit", status=403):
            self.sqs.add_permission(QueueUrl=url, Label="a", **grant | {"Actions": ["*"] * 8})
        self.sqs.remove_permission(QueueUrl=url, Label="first")
        expected = {
            "Sid": "second",
            "Effect": "Allow",
            "Principal": {"AWS": "arn:aws:iam::111122223333:root"},
            "Action": ["SQS:SendMessage", "SQS:GetQueueUrl"],
            "Resource": self.arn("q"),
        }
        self.assertEqual(json.loads(self.attributes(url)["Policy"])["Statement"], [expected])
        self.sqs.remove_permission(QueueUrl=url, Label="second")
        self.assertNotIn("Policy", self.attributes(url))
        with self.refused(INVALID):
            self.sqs.remove_permission(QueueUrl=url, Label="second")

    def ended_task(self, source):
        def ended():
            (task,) = self.sqs.list_message_move_tasks(SourceArn=self.arn(source))["Results"]
            return task if task["Status"] != "RUNNING" else None

        return wait_until("the end of the move task", 30, ended)

    def test_dead_letters_keep_their_identity_and_move_back(self):
        dead = self.create("dead")
        self.assertEqual(self.sqs.list_dead_letter_source_queues(QueueUrl=dead)["queueUrls"], [])
        sources = [self.create(name, RedrivePolicy=self.redrive_policy("dead", 2)) for name in "ab"]
        pages = self.sqs.get_paginator("list_dead_letter_source_queues").paginate(
            QueueUrl=dead, PaginationConfig={"PageSize": 1}
        )
        self.assertEqual([page["queueUrls"] for page in pages], [[url] for url in sources])
        attributes = {"k": string("v")}
        sent = [self.post(url, url, MessageAttributes=attributes) for url in sources]
        for url in sources:
            received = [len(self.receive(url, VisibilityTimeout=0)) for _ in range(3)]
            self.assertEqual(received, [1, 1, 0])
        everything = {"AttributeNames": ["All"], "MessageAttributeNames": ["All"]}
        first, _ = self.receive(dead, VisibilityTimeout=0, **everything)
        self.assertEqual(first["MessageId"], sent[0]["MessageId"])
        self.assertEqual(first["MessageAttributes"], attributes)
        self.assertEqual(first["Attributes"]["ApproximateReceiveCount"], "3")
        self.assertEqual(first["Attributes"]["DeadLetterQueueSourceArn"], self.arn("a"))

        self.sqs.start_message_move_task(SourceArn=self.arn("dead"))
        task = self.ended_task("dead")
        self.assertGreater(task.pop("StartedTimestamp"), 10**12)
        expected = {
            "Status": "COMPLETED",
            "SourceArn": self.arn("dead"),
            "ApproximateNumberOfMessagesMoved": 2,
            "ApproximateNumberOfMessagesToMove": 2,
        }
        self.assertEqual(task, expected)
        self.assertEqual([bodies(self.receive(url)) for url in sources], [[u] for u in sources])

    def test_a_move_task_is_exclusive_and_can_be_cancelled_or_fail(self):
        dead, target = self.create("dead"), self.create("target")
        self.create(RedrivePolicy=self.redrive_policy("dead"))
        entries = [{"Id": str(number), "MessageBody": "a"} for number in range(10)]
        for _ in range(10):
            self.sqs.send_message_batch(QueueUrl=dead, Entries=entries)
        source = {"SourceArn": self.arn("dead")}
        slow = {"DestinationArn": self.arn("target"), "MaxNumberOfMessagesPerSecond": 1}
        handle = self.sqs.start_message_move_task(**source, **slow)["TaskHandle"]
        with self.refused(INVALID, "already a task running"):
            self.sqs.start_message_move_task(**source)
        (task,) = self.sqs.list_message_move_tasks(**source)["Results"]
        self.assertEqual(task, task | slow | {"Status": "RUNNING", "TaskHandle": handle})
        cancelled = self.sqs.cancel_message_move_task(TaskHandle=handle)
        moved = cancelled["ApproximateNumberOfMessagesMoved"]
        self.assertEqual((self.counts(dead)[0], self.counts(target)[0]), (100 - moved, moved))
        with self.refused(NOT_FOUND, status=404):
            self.sqs.cancel_message_move_task(TaskHandle=handle)

        self.sqs.start_message_move_task(**source)
        self.assertEqual(self.ended_task("dead")["FailureReason"], "CouldNotDetermineMessageSource")
        tasks = self.sqs.list_message_move_tasks(**source, MaxResults=10)["Results"]
        self.assertEqual([task["Status"] for task in tasks], ["FAILED", "CANCELLED"])

        with self.refused(INVALID, "Dead Letter Queue"):
            self.sqs.start_message_move_task(SourceArn=self.arn("target"))
        with self.refused(INVALID):
            self.sqs.start_message_move_task(**source, MaxNumberOfMessagesPerSecond=501)
        with self.refused(INVALID):
            self.sqs.cancel_message_move_task(TaskHandle="nonsense")
        for parameter in ("SourceArn", "DestinationArn"):
            with self.refused(NOT_FOUND, parameter, 404):
                self.sqs.start_message_move_task(**source | {parameter: self.arn("missing")})
        self.assertEqual(self.counts(dead)[0], 100 - moved)
