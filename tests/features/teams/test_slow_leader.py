"""What another node says of a topic whose leader is slow to answer."""

import base64
import signal
import threading

from fixture import NodesTest

# Longer than a node waits for the figures of another, and shorter than it waits before an election.
STALL_S = 0.6
# One round can miss the fault, because the leader's regular report may arrive first.
ROUNDS = 8


class SlowLeader(NodesTest):
    def publish(self, body):
        self.assertEqual(self.request("POST /pub?topic=invoices", body=body).status, 200)

    def newest(self):
        return self.request("GET /api/v1/messages?topic=invoices&from=end&limit=1", node=1)

    def test_an_older_message_is_never_shown_as_the_newest(self):
        self.start_cluster("")
        # The node that creates a topic leads it.
        leader = self.processes[0]
        self.publish("first")
        self.until_equal(lambda: self.newest().status, 200)
        for number in range(ROUNDS):
            body = f"invoice {number}"
            self.publish(body)
            leader.send_signal(signal.SIGSTOP)
            resuming = threading.Timer(STALL_S, leader.send_signal, [signal.SIGCONT])
            resuming.start()
            answer = self.newest()
            resuming.join()
            # On a loaded machine the leader may stay silent, which the node must then say.
            if answer.status != 503:
                shown = [base64.b64decode(message["body"]).decode() for message in answer.json()["messages"]]
                self.assertEqual(shown, [body])
