"""What must hold while one node is sick, and after it is healed."""

import socket
import time

from harness.checks import check
from harness.waiting import attempts

from cluster import until_ready
from service import SLOW_S, Service

SERVICE_LIMIT_S = 15
STATUS_LIMIT_S = 20
LEAST_SHARE_OF_RATE = 0.8


class Sickness:
    def __init__(self, scene, traffic, nodes, node):
        check(scene.options.seconds >= STATUS_LIMIT_S, f"--seconds must be at least {STATUS_LIMIT_S}")
        self.scene = scene
        self.traffic = traffic
        self.node = node
        self.node_id = node.id()
        self.healthy = [other for other in nodes if other is not node]

    def watch(self, code, word=""):
        """Watches a fault that has just begun. Good service does not end the watch, because a relapse must show."""
        begin = time.time()
        named_after_s = None
        for _ in attempts(self.scene.options.seconds, pause_s=0.25):
            if named_after_s is None and self.is_named(code, word):
                named_after_s = time.time() - begin
        self.expect_service(Service(self.traffic, self.healthy, begin, time.time()))

        if named_after_s is None:
            self.scene.figure(f"status does not name {self.node.name}")
        else:
            self.scene.figure(f"status names {self.node.name} after {named_after_s:.1f} s")
            self.scene.expect(named_after_s <= STATUS_LIMIT_S, f"status took more than {STATUS_LIMIT_S} s")
        problems = self.healthy[0].status()["problems"]
        self.scene.expect(self.is_named(code, word), f"in the end, status lacks {code} {word}: {problems[:2]}")
        self.scene.expect(not self.node.is_ready(), f"the sick {self.node.name} passes /ready")
        for node in self.healthy:
            self.scene.expect(node.is_ready(), f"the healthy {node.name} fails /ready")

    def is_named(self, code, word):
        return any(
            problem["code"] == code
            and problem["severity"] == "degraded"
            and problem["subject"].get("node") == str(self.node_id)
            and word in problem["text"]
            for problem in self.healthy[0].status()["details"]
        )

    def expect_service(self, service):
        slow = service.last_slow_wait()
        if slow is None:
            self.scene.figure(f"service goes on: no publish or delivery takes over {SLOW_S} s")
        else:
            after_s = slow.end - service.begin
            state = "back" if slow.end < service.end - SLOW_S else "not back"
            self.scene.figure(f"service is {state} after {after_s:.1f} s ({slow.what} waited {slow.seconds:.1f} s)")
            self.scene.expect(after_s <= SERVICE_LIMIT_S, f"service was not back within {SERVICE_LIMIT_S} s")
        share = service.share_of_usual_rate(since=service.begin + SERVICE_LIMIT_S)
        self.scene.expect(share >= LEAST_SHARE_OF_RATE, f"a producer has only {share:.0%} of its usual rate")

    def expect_no_client_is_held(self):
        """The sick node is starting, and may never finish."""
        for _ in attempts(SERVICE_LIMIT_S):
            try:
                with socket.create_connection((self.node.link.address, 4150), timeout=1) as connection:
                    connection.sendall(b"  V2SUB\n")
                    connection.recv(1)
            except ConnectionResetError:
                return
            except OSError:
                continue
            return
        self.scene.expect(False, f"the starting {self.node.name} neither answers nor closes TCP clients")

    def expect_recovery(self):
        healed = time.monotonic()
        until_ready([self.node, *self.healthy])
        self.scene.figure(f"all nodes are ready {time.monotonic() - healed:.1f} s after the fault's end")
        self.traffic.audit()
