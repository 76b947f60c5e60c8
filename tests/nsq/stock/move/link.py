"""The network between one host and the cluster: a TCP proxy for each node, which the test can cut."""

import contextlib
import socket
import threading

from harness.ports import port_of


class Link:
    def __init__(self, targets):
        self.is_cut = False
        self.trigger = None
        self.addresses = []
        for target in targets:
            listener = socket.create_server(("127.0.0.1", 0))
            self.addresses.append(f"127.0.0.1:{listener.getsockname()[1]}")
            threading.Thread(target=self.accept, args=(listener, target), daemon=True).start()

    def cut_before_answer_to(self, part):
        """The next request that contains these bytes still reaches its node. Its answer is the first that is lost."""
        self.trigger = part

    def heal(self):
        self.trigger = None
        self.is_cut = False

    def accept(self, listener, target):
        while True:
            host, _ = listener.accept()
            threading.Thread(target=self.serve, args=(host, target), daemon=True).start()

    def serve(self, host, target):
        with host, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port_of(target))) as node:
            loses_answer = threading.Event()
            requests = threading.Thread(target=self.pass_requests, args=(host, node, loses_answer), daemon=True)
            requests.start()
            self.pass_answers(node, host, loses_answer)
            requests.join()

    def pass_requests(self, host, node, loses_answer):
        with ending(node):
            while (data := host.recv(65536)) and not self.is_cut:
                part = self.trigger
                if part and part in data:
                    loses_answer.set()
                node.sendall(data)

    def pass_answers(self, node, host, loses_answer):
        with ending(host):
            while data := node.recv(65536):
                if loses_answer.is_set() and self.trigger:
                    self.is_cut = True
                if self.is_cut:
                    return
                host.sendall(data)


@contextlib.contextmanager
def ending(connection):
    """Ends the connection afterwards, which also wakes the thread that reads from it."""
    with contextlib.suppress(OSError):
        yield
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
