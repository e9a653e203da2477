"""The work budget of a transaction, which bounds the search for loops."""

from collections.abc import Iterable

from testkit import ProjectTest


def feeding(queues: Iterable[str]) -> dict[str, object]:
    return {"push": {"subscribers": [{"name": q, "url": f"ironmq:///{q}"} for q in queues]}}


class Loops(ProjectTest):
    def test_a_small_transaction_over_many_subscribers_is_refused(self) -> None:
        wide = [f"wide{n}" for n in range(5)]
        for queue in wide:
            settings = feeding(f"q{n}" for n in range(100))
            self.ok(self.call("PUT", f"{self.v1}/queues/{queue}", settings))
        puts = [{"put_queue": {"queue": f"n{n}", "settings": feeding(wide)}} for n in range(100)]
        refused = self.call("POST", f"{self.v1}/transactions", {"commands": puts})
        self.assertEqual((refused.status, refused.body["code"]), (400, "TransactionTooExpensive"))
        self.ok(self.call("POST", f"{self.v1}/transactions", {"commands": puts[:50]}))
