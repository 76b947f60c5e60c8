"""Proxies that lose the answer to one request which the node has carried out, so that the client must repeat it."""

import contextlib
import socket
import threading

TCP_OK = b"\0\0\0\x06\0\0\0\0OK"
HTTP_OK = b"HTTP/1.1 200"
HTTP_UNAVAILABLE = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"


class Lossy:
    """One proxy for each address. Together they lose the first OK after a request that begins with `request`.

    Over TCP the client gets the error `error` in its place, if there is one.
    """

    def __init__(self, addresses, request=b"", error=b""):
        self.error_frame = (4 + len(error)).to_bytes(4, "big") + b"\0\0\0\1" + error if error else b""
        self.request, self.requested = request, False
        self.published_at = []  # the node's address, for each publish of a client that waits for its answers
        self.first = threading.Lock()
        self.listeners = {address: socket.create_server(("127.0.0.1", 0)) for address in addresses}
        for address, listener in self.listeners.items():
            threading.Thread(target=self.accept, args=(listener, address), daemon=True).start()

    def port(self, address):
        return self.listeners[address].getsockname()[1]

    def has_lost_an_answer(self):
        return self.first.locked()

    def refuse(self, address):
        with self.listeners.pop(address) as listener:
            listener.shutdown(socket.SHUT_RDWR)

    def close(self):
        for address in list(self.listeners):
            self.refuse(address)

    def accept(self, listener, address):
        with contextlib.suppress(OSError):
            while True:
                client, _ = listener.accept()
                threading.Thread(target=self.serve, args=(client, address), daemon=True).start()

    def serve(self, client, address):
        with client, socket.create_connection(address.split(":")) as node:
            requests = threading.Thread(target=self.forward, args=(client, node, address), daemon=True)
            requests.start()
            self.forward(node, client, address)
            requests.join()

    def forward(self, source, target, address):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if data.startswith((b"PUB ", b"POST /pub")):
                    self.published_at.append(address)
                if data.startswith(self.request):
                    self.requested = True
                if self.requested and data.startswith((TCP_OK, HTTP_OK)) and self.first.acquire(blocking=False):
                    target.sendall(HTTP_UNAVAILABLE if data.startswith(HTTP_OK) else self.error_frame)
                    break
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
