"""Clients and servers of HTTP/1.1 and HTTP/2 that say exactly what they are told to."""

import re
import socket
import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import (
    ConnectionTerminated,
    DataReceived,
    InformationalResponseReceived,
    RequestReceived,
    ResponseReceived,
    StreamEnded,
    StreamReset,
    TrailersReceived,
)
from h2.exceptions import ProtocolError
from messages import Fields, Incomplete, Message, Reader

PATIENCE = 15.0


@dataclass
class Frames:
    """A message of HTTP/2; `head` has its pseudo-fields, too."""

    head: Fields
    body: bytes = b""
    trailers: Fields = field(default_factory=list)
    interims: list[Fields] = field(default_factory=list)


# Of HTTP/1.1 the bytes, in pieces that are sent one after the other.
Said = Frames | tuple[bytes, ...]


@dataclass
class Talk:
    """One request through one proxy, and its response. The target begins with its number."""

    said: Said
    answer: Said
    method: bytes = b"GET"
    received: Message | None = None
    deliveries: int = 0
    told: Message | None = None
    interims: int = 0


def _rest(reader: Reader) -> bytes:
    return reader.data[reader.at :]


def _send(connection: socket.socket, pieces: tuple[bytes, ...]) -> None:
    for number, piece in enumerate(pieces):
        if number:
            threading.Event().wait(0.05)
        connection.sendall(piece)


def _configuration(is_client: bool) -> H2Configuration:
    return H2Configuration(
        client_side=is_client,
        header_encoding=None,
        validate_outbound_headers=False,
        normalize_outbound_headers=False,
        validate_inbound_headers=False,
        normalize_inbound_headers=False,
    )


class Session:
    """A connection of HTTP/2, and the messages that have come on it by stream."""

    def __init__(self, connection: socket.socket, is_client: bool) -> None:
        self.socket, self.is_client = connection, is_client
        self.session = H2Connection(_configuration(is_client))
        self.session.initiate_connection()
        self.messages: dict[int, Message] = {}
        self.interims = 0
        self.ended: list[int] = []
        self.flush()

    def flush(self) -> None:
        self.socket.sendall(self.session.data_to_send())

    def send(self, stream: int, said: Frames) -> None:
        for interim in said.interims:
            self.session.send_headers(stream, interim)
        self.session.send_headers(stream, said.head, end_stream=not said.body and not said.trailers)
        for at in range(0, len(said.body), 16384):
            is_last = at + 16384 >= len(said.body) and not said.trailers
            self.session.send_data(stream, said.body[at : at + 16384], end_stream=is_last)
        if said.trailers:
            self.session.send_headers(stream, said.trailers, end_stream=True)
        self.flush()

    def next(self) -> int | None:
        """The next stream whose message is whole; nil when it was reset, or there is none."""
        while not self.ended:
            if not (data := self.socket.recv(65536)):
                return None
            for event in self.session.receive_data(data):
                if isinstance(event, RequestReceived | ResponseReceived):
                    head = dict(event.headers)
                    start = head.get(b":status") or head[b":method"] + b" " + head[b":path"]
                    fields = [one for one in event.headers if one[0][:1] != b":"]
                    self.messages[event.stream_id] = Message(start, fields)
                elif isinstance(event, InformationalResponseReceived):
                    self.interims += 1
                elif isinstance(event, DataReceived):
                    self.messages[event.stream_id].body += event.data
                    self.session.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                elif isinstance(event, TrailersReceived):
                    self.messages[event.stream_id].trailers = list(event.headers)
                elif isinstance(event, StreamEnded):
                    self.ended.append(event.stream_id)
                elif isinstance(event, ConnectionTerminated) or isinstance(event, StreamReset) and self.is_client:
                    return None
            self.flush()
        return self.ended.pop(0)


def ask(port: int, talk: Talk) -> None:
    """The client of a talk."""
    try:
        with socket.create_connection(("127.0.0.1", port), PATIENCE) as connection:
            if isinstance(talk.said, Frames):
                session = Session(connection, is_client=True)
                session.send(1, talk.said)
                stream = session.next()
                talk.told, talk.interims = session.messages.get(stream or 0), session.interims
            else:
                _send(connection, talk.said)
                _read_response(connection, talk)
    except (OSError, ProtocolError):
        pass


def _read_response(connection: socket.socket, talk: Talk) -> None:
    data = b""
    while True:
        more = connection.recv(65536)
        data += more
        reader, interims = Reader(data, is_over=not more), 0
        try:
            while (message := reader.read(talk.method)).is_interim:
                interims += 1
            talk.told, talk.interims = message, interims
            return
        except Incomplete:
            if not more:
                return


class Origin:
    """Both servers of all talks."""

    def __init__(self, talks: list[Talk]) -> None:
        self.talks = talks
        self.ports = [self._listen(self._serve1), self._listen(self._serve2)]

    def _listen(self, serve: Callable[[socket.socket], None]) -> int:
        listener = socket.create_server(("127.0.0.1", 0), backlog=1000)

        def one(connection: socket.socket) -> None:
            try:
                with connection:
                    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    serve(connection)
            except (OSError, ProtocolError, Incomplete):
                pass

        def loop() -> None:
            while True:
                threading.Thread(target=one, args=(listener.accept()[0],), daemon=True).start()

        threading.Thread(target=loop, daemon=True).start()
        return int(listener.getsockname()[1])

    def _talk(self, message: Message) -> Talk | None:
        found = re.search(rb" /t(\d+)", message.start)
        if not found:
            return None
        talk = self.talks[int(found[1])]
        talk.received = message
        talk.deliveries += 1
        return talk

    def _serve1(self, connection: socket.socket) -> None:
        data = b""
        while more := connection.recv(65536):
            data += more
            try:
                message = Reader(data, is_over=False).read()
            except Incomplete:
                continue
            talk = self._talk(message)
            if talk and not isinstance(talk.answer, Frames):
                _send(connection, talk.answer)
            # Each connection has one request.
            connection.shutdown(socket.SHUT_WR)
            while connection.recv(65536):
                pass
            return

    def _serve2(self, connection: socket.socket) -> None:
        session = Session(connection, is_client=False)
        while (stream := session.next()) is not None:
            talk = self._talk(session.messages[stream])
            if talk and isinstance(talk.answer, Frames):
                session.send(stream, talk.answer)
