"""The SQS wire formats, through signed raw requests: every action in Query, and bad input."""

import urllib.parse
from xml.etree import ElementTree

from sqs_queue_support import INVALID, PREFIX, QUEUE_MISSING, SqsQueueTest, bodies, md5
from sqs_support import FORM_TYPE, JSON_TYPE, call_json, call_query, create_key, signed

NAMESPACE = "{http://queue.amazonaws.com/doc/2012-11-05/}"
MARKUP = "</Body><a b='\"'>&amp;]]><!-- \r\n\r\t+%20 é😀"


def numbered(name, items):
    """The Query form of a list of texts or of structures."""
    fields = {}
    for number, item in enumerate(items, 1):
        members = item.items() if isinstance(item, dict) else [("", item)]
        fields |= {f"{name}.{number}.{key}".rstrip("."): value for key, value in members}
    return fields


def parse(reply):
    root = ElementTree.fromstring(reply.body)
    for element in root.iter():
        assert element.tag.startswith(NAMESPACE), element.tag
        element.tag = element.tag.removeprefix(NAMESPACE)
    return root


def texts(element, path):
    return [found.text for found in element.findall(path)]


def pairs(element, name, key="Name"):
    return {entry.findtext(key): entry.findtext("Value") for entry in element.findall(name)}


class Protocols(SqsQueueTest):
    def query(self, action, fields=None, url=None, method="POST"):
        """The result element of a successful response; `None` if it has none."""
        fields = {"Action": action, "Version": "2012-11-05", **(fields or {})}
        reply = call_query(url or self.node.url + "/", self.key, fields, method)
        self.assertEqual((reply.status, reply.headers["Content-Type"]), (200, "text/xml"), reply)
        root = parse(reply)
        self.assertEqual(root.tag, f"{action}Response")
        request_id = reply.headers["x-amzn-RequestId"]
        self.assertEqual(texts(root, "ResponseMetadata/RequestId"), [request_id])
        return root.find(f"{action}Result")

    def test_query_actions_on_queues(self):
        fields = {
            "QueueName": "q",
            **numbered("Attribute", [{"Name": "DelaySeconds", "Value": 5}]),
            **numbered("Tag", [{"Key": "a", "Value": "1"}]),
        }
        url = self.query("CreateQueue", fields).findtext("QueueUrl")
        other = self.create("r")
        found = self.query("GetQueueUrl", {"QueueName": "q"}, method="GET")
        self.assertEqual(found.findtext("QueueUrl"), url)
        self.assertEqual(texts(self.query("ListQueues"), "QueueUrl"), [url, other])
        token = self.query("ListQueues", {"MaxResults": 1}).findtext("NextToken")
        page = self.query("ListQueues", {"MaxResults": 1, "NextToken": token})
        self.assertEqual(texts(page, "*"), [other])

        unnumbered = {"Attribute.Name": "VisibilityTimeout", "Attribute.Value": 7}
        self.assertIsNone(self.query("SetQueueAttributes", unnumbered, url))
        names = numbered("AttributeName", ["DelaySeconds", "VisibilityTimeout"])
        found = self.query("GetQueueAttributes", names, url, "GET")
        self.assertEqual(pairs(found, "Attribute"), {"DelaySeconds": "5", "VisibilityTimeout": "7"})

        self.query("TagQueue", numbered("Tag", [{"Key": MARKUP, "Value": MARKUP}]), url)
        tags = pairs(self.query("ListQueueTags", url=url), "Tag", "Key")
        self.assertEqual(tags, {"a": "1", MARKUP: MARKUP})
        self.query("UntagQueue", numbered("TagKey", tags), url)
        self.assertEqual(len(self.query("ListQueueTags", url=url)), 0)

        grant = {"Label": "l", "AWSAccountId.1": "111122223333", "ActionName.1": "*"}
        self.query("AddPermission", grant, url)
        self.assertIn('"SQS:*"', self.attributes(url)["Policy"])
        self.query("RemovePermission", {"Label": "l"}, url)
        self.assertNotIn("Policy", self.attributes(url))
        self.post(url)
        self.query("PurgeQueue", {"QueueUrl": url})
        self.assertEqual(self.counts(url), (0, 0, 0))
        self.query("DeleteQueue", {"QueueUrl": url})
        self.assertEqual(self.sqs.list_queues()["QueueUrls"], [other])

    def test_query_actions_on_a_message_keep_text_as_text(self):
        url = self.create()
        self.assertEqual(len(self.query("ReceiveMessage", url=url)), 0)
        attributes = [
            {"Name": "t", "Value.DataType": "String", "Value.StringValue": MARKUP},
            {"Name": "b", "Value.DataType": "Binary", "Value.BinaryValue": "AP8="},
        ]
        fields = {"MessageBody": MARKUP, **numbered("MessageAttribute", attributes)}
        sent = self.query("SendMessage", fields, url)
        self.assertEqual(sent.findtext("MD5OfMessageBody"), md5(MARKUP))
        names = {"AttributeName.1": "ApproximateReceiveCount", "MessageAttributeName.1": "All"}
        (message,) = self.query("ReceiveMessage", names, url, "GET")
        self.assertEqual(message.findtext("Body"), MARKUP)
        for name in ("MessageId", "MD5OfMessageAttributes"):
            self.assertEqual(texts(message, name), [sent.findtext(name)])
        self.assertEqual(pairs(message, "Attribute"), {"ApproximateReceiveCount": "1"})
        value = "MessageAttribute[Name='{}']/Value/*".format
        self.assertEqual(texts(message, value("t")), [MARKUP, "String"])
        self.assertEqual(texts(message, value("b")), ["AP8=", "Binary"])

        handle = {"ReceiptHandle": message.findtext("ReceiptHandle")}
        self.query("ChangeMessageVisibility", {**handle, "VisibilityTimeout": 0}, url)
        self.assertEqual(self.counts(url), (1, 0, 0))
        self.query("DeleteMessage", handle, url)
        self.assertEqual(self.counts(url), (0, 0, 0))

    def batch(self, action, entries, url):
        """The ids of the entries that succeeded, and the members of those that failed."""
        entries = [{"Id": f"e{number}", **entry} for number, entry in enumerate(entries)]
        result = self.query(action, numbered(f"{action}RequestEntry", entries), url)
        failed = [texts(entry, "*")[:3] for entry in result.findall("BatchResultErrorEntry")]
        return texts(result, f"{action}ResultEntry/Id"), failed

    def test_query_batches_are_in_numeric_order(self):
        url, ids = self.create(), [f"e{number}" for number in range(10)]
        entries = [{"MessageBody": name} for name in ids]
        self.assertEqual(self.batch("SendMessageBatch", entries, url), (ids, []))
        received = self.query("ReceiveMessage", {"MaxNumberOfMessages": 10}, url)
        self.assertEqual(texts(received, "Message/Body"), ids)
        handles = [{"ReceiptHandle": text} for text in texts(received, "Message/ReceiptHandle")]
        entries = [{**handle, "VisibilityTimeout": 0} for handle in handles[:3]]
        self.assertEqual(self.batch("ChangeMessageVisibilityBatch", entries, url), (ids[:3], []))
        deleted = self.batch("DeleteMessageBatch", [{"ReceiptHandle": MARKUP}, *handles[3:]], url)
        self.assertEqual(deleted, (ids[1:8], [["e0", "true", "ReceiptHandleIsInvalid"]]))
        self.assertEqual(self.counts(url), (3, 0, 0))

    def start_slow_move(self):
        """Returns the URLs of a dead-letter queue and its source, and a running task's handle."""
        dead = self.create("dead")
        url = self.create(RedrivePolicy=self.redrive_policy("dead"))
        messages = [{"body": "a"}] * 100
        self.ok(self.call("POST", f"{self.v1}/queues/dead/messages", {"messages": messages}))
        fields = {"SourceArn": self.arn("dead"), "DestinationArn": self.arn("q")}
        started = self.query("StartMessageMoveTask", {**fields, "MaxNumberOfMessagesPerSecond": 1})
        return dead, url, started.findtext("TaskHandle")

    def test_query_actions_on_dead_letters(self):
        dead, url, handle = self.start_slow_move()
        self.assertEqual(
            texts(self.query("ListDeadLetterSourceQueues", url=dead), "QueueUrl"), [url]
        )
        (task,) = self.query("ListMessageMoveTasks", {"SourceArn": self.arn("dead")})
        self.assertEqual(task.tag, "ListMessageMoveTasksResultEntry")
        self.assertEqual(
            (task.findtext("Status"), task.findtext("TaskHandle")), ("RUNNING", handle)
        )
        cancelled = self.query("CancelMessageMoveTask", {"TaskHandle": handle})
        moved = int(cancelled.findtext("ApproximateNumberOfMessagesMoved"))
        self.assertEqual(self.counts(url), (moved, 0, 0))

    def test_query_responds_in_json_on_request(self):
        url = self.create()
        self.post(url, MARKUP)

        def call(**fields):
            headers = {"Content-Type": FORM_TYPE, "Accept": "application/json"}
            reply = signed(self.key, "POST", url, urllib.parse.urlencode(fields).encode(), headers)
            self.assertEqual(reply.headers["Content-Type"], "application/json")
            return reply.json()

        found = call(Action="GetQueueAttributes", AttributeName="QueueArn")
        result = found["GetQueueAttributesResponse"]["GetQueueAttributesResult"]
        self.assertEqual(result, {"Attributes": [{"Name": "QueueArn", "Value": self.arn("q")}]})
        result = call(Action="ReceiveMessage")["ReceiveMessageResponse"]["ReceiveMessageResult"]
        self.assertEqual(bodies(result["messages"]), [MARKUP])
        self.assertEqual(call(Action="SendMessage")["Error"]["Code"], "MissingParameter")

    def test_json_omits_what_is_empty_and_takes_the_queue_from_its_path(self):
        url = self.create()
        for action in ("ReceiveMessage", "ListQueueTags", "GetQueueAttributes", "PurgeQueue"):
            reply = call_json(url, self.key, action)
            self.assertEqual((reply.status, reply.body), (200, b"{}"))
            self.assertEqual(reply.headers["Content-Type"], JSON_TYPE)

    def test_urls_have_the_address_that_the_client_used(self):
        self.create()
        headers = {"Host": "queue.example:8443", "X-Forwarded-Proto": "https"}
        reply = signed(self.key, "GET", f"{self.node.url}/?Action=ListQueues", b"", headers)
        expected = f"https://queue.example:8443/{self.key.account}/q"
        self.assertEqual(texts(parse(reply), "*/QueueUrl"), [expected])

    def test_malformed_forms_get_an_xml_error_and_change_nothing(self):
        url, send = self.create(), b"Action=SendMessage&MessageBody=a"
        batch = b"Action=SendMessageBatch&SendMessageBatchRequestEntry."
        for code, form in [
            ("MissingAction", b""),
            ("InvalidAction", b"Action=%3Ca%3E%00%EF%BF%BF"),
            ("MalformedQueryString", send + b"%"),
            ("MalformedQueryString", send + b"%ff"),
            ("MalformedQueryString", send + b"\xc3"),
            ("MalformedQueryString", send + b"&MessageBody=b"),
            ("MalformedQueryString", send + b"&MessageBody.1=b"),
            ("MalformedQueryString", send + b"&a" * 100_000),
            ("MalformedQueryString", send + b"&" + b"a." * 100_000),
            ("MalformedQueryString", batch + b"0.Id=a"),
            ("MalformedQueryString", batch + b"99999999999999999999.Id=a"),
            ("MissingParameter", batch + b"4000000000.MessageBody=a"),
            (PREFIX + "EmptyBatchRequest", b"Action=SendMessageBatch"),
            ("InvalidMessageContents", send + b"%00"),
            (INVALID, send + b"&DelaySeconds=%3C/Message%3E"),
            (INVALID, send + b"&MessageAttribute.1=a"),
            (INVALID, send + b"a" * (4 << 20)),
        ]:
            with self.subTest(form[:90]):
                reply = call_query(url, self.key, form)
                root = parse(reply)
                self.assertEqual((reply.status, root.tag), (400, "ErrorResponse"))
                self.assertEqual([child.tag for child in root[0]], ["Type", "Code", "Message"])
                self.assertEqual(texts(root, "Error/*")[:2], ["Sender", code])
                self.assertEqual(root.findtext("RequestId"), reply.headers["x-amzn-RequestId"])
                self.assertLess(len(reply.body), 1000)
        self.assertEqual(self.counts(url), (0, 0, 0))

    def test_malformed_json_gets_a_json_error_and_changes_nothing(self):
        url = self.create()
        binary = {"a": {"DataType": "Binary", "BinaryValue": "?"}}
        for code, body in [
            ("SerializationException", b'{"MessageBody": "a"'),
            ("SerializationException", b"[]"),
            ("SerializationException", b'{"MessageBody": "\xff"}'),
            ("SerializationException", b'{"MessageBody": "\\ud800"}'),
            ("SerializationException", b'{"a": ' * 100_000),
            ("SerializationException", {"MessageBody": "a", "a": [0] * 100_000}),
            ("MissingParameter", {"MessageBody": None}),
            (INVALID, {"MessageBody": 1}),
            (INVALID, {"MessageBody": "a", "DelaySeconds": 0.5}),
            (INVALID, {"MessageBody": "a", "DelaySeconds": 10**30}),
            (INVALID, {"MessageBody": "a", "MessageAttributes": []}),
            (INVALID, {"MessageBody": "a", "MessageAttributes": binary}),
            (INVALID, {"MessageBody": "a" * (4 << 20)}),
        ]:
            with self.subTest(str(body)[:90]):
                reply = call_json(url, self.key, "SendMessage", body)
                self.assertEqual(reply.status, 400)
                self.assertEqual(reply.headers["x-amzn-query-error"], f"{code};Sender")
                self.assertEqual(reply.json().keys(), {"__type", "message"})
        self.assertEqual(call_json(url, self.key, "Publish").code, "InvalidAction")
        self.assertEqual(call_json(self.node.url, self.key, "PurgeQueue").code, "MissingParameter")
        self.assertEqual(self.counts(url), (0, 0, 0))

    def test_the_ids_of_another_project_name_nothing(self):
        dead, _, task = self.start_slow_move()
        url = self.create("same")
        self.post(url)
        (message,) = self.receive(url, VisibilityTimeout=600)
        self.create_project("other")
        other = self.client(create_key(self.node, "other"))
        own = other.create_queue(QueueName="same")["QueueUrl"]
        self.assertEqual(other.list_queues()["QueueUrls"], [own])
        self.assertNotEqual(own, url)

        handle = {"ReceiptHandle": message["ReceiptHandle"]}
        for call, parameters in [
            (other.send_message, {"QueueUrl": url, "MessageBody": "a"}),
            (other.receive_message, {"QueueUrl": dead}),
            (other.receive_message, {"QueueUrl": "dead"}),
            (other.delete_message, {"QueueUrl": url, **handle}),
            (other.delete_queue, {"QueueUrl": url}),
            (
                other.get_queue_url,
                {"QueueName": "same", "QueueOwnerAWSAccountId": self.key.account},
            ),
        ]:
            with self.refused(QUEUE_MISSING):
                call(**parameters)
        with self.refused("ReceiptHandleIsInvalid"):
            other.delete_message(QueueUrl=own, **handle)
        with self.refused("ReceiptHandleIsInvalid"):
            other.change_message_visibility(QueueUrl=own, VisibilityTimeout=0, **handle)
        with self.refused(INVALID, "Dead letter target does not exist"):
            other.create_queue(
                QueueName="a", Attributes={"RedrivePolicy": self.redrive_policy("same")}
            )
        with self.refused("ResourceNotFoundException", status=404):
            other.list_message_move_tasks(SourceArn=self.arn("same"))
        with self.refused("ResourceNotFoundException", status=404):
            other.cancel_message_move_task(TaskHandle=task)
        self.assertEqual(self.counts(url), (0, 1, 0))
        self.assertNotIn("Messages", other.receive_message(QueueUrl=own))
        self.sqs.cancel_message_move_task(TaskHandle=task)

    def test_a_quota_is_reported_as_a_limit(self):
        url = self.create()
        self.set_quota("--queues-max", "1")
        with self.refused("OverLimit", "queues", 403):
            self.create("second")
        self.assertEqual(self.sqs.list_queues()["QueueUrls"], [url])
