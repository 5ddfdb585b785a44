"""The address and credentials of a shared `pawl serve`, which this package does not start."""

import base64
import re
import ssl
from types import ModuleType
from urllib.parse import quote, unquote_to_bytes, urlsplit

from .._rules.multi_wait import Traits
from .connection import Connection, dial_host


def names_a_store(url: str) -> bool:
    """Report whether to pass url to pawl as a store URL. A bare host:port is ambiguous, and is not passed."""
    return not re.match(r"(?i)https?:|([\w.-]+|\[[\w:]+\]):\d+(/|$)|$", url.strip())


class SharedServer:
    advice = "Check that pawl serve is running there"
    traits = Traits()

    def __init__(self, url: str, token: str | None, ssl_context: ssl.SSLContext | None) -> None:
        # The message leaves out the URL, which may have a password.
        wrong = ValueError(
            "invalid URL: pass a store URL, such as redis://localhost, or a pawl serve URL, "
            "such as http://localhost:7295; percent-encode any credentials"
        )
        try:
            parts = urlsplit(url.strip())
            self._host = (parts.hostname or "").encode("idna").decode()
            usual_port = 443 if parts.scheme == "https" else 80
            self._port = parts.port or usual_port
        except ValueError:
            raise wrong from None
        extra = parts.query or parts.fragment or "@" in parts.path
        if parts.scheme not in ("http", "https") or not re.fullmatch("[!-~]+", self._host) or extra:
            raise wrong
        if ssl_context is not None and parts.scheme != "https":
            raise ValueError("ssl_context needs a URL that begins with https://")
        self._tls = (ssl_context or ssl.create_default_context()) if parts.scheme == "https" else None
        self.path = quote(parts.path.rstrip("/"), safe="/%:+,;=")
        self.name = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{self.path}"
        # Clients with the same route share connections. A TLS certificate belongs to the connection, so it is
        # part of the route. Credentials are not, because each request carries its own.
        self.route = self.name, ssl_context
        host = f"[{self._host.partition('%')[0]}]" if ":" in self._host else self._host
        self.headers = f"Host: {host}\r\n" if self._port == usual_port else f"Host: {host}:{self._port}\r\n"
        if token is not None:
            if parts.username is not None or not re.fullmatch("[ -~]+", token.strip()):
                raise ValueError(
                    "token must be one line of ASCII, and the URL must not also have credentials"
                )
            self.headers += f"Authorization: Bearer {token.strip()}\r\n"
        elif parts.username is not None:
            login = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
            self.headers += f"Authorization: Basic {base64.b64encode(login).decode()}\r\n"

    def connect(self, sockets: ModuleType, timeout: float) -> Connection:
        return Connection(dial_host(sockets, self._host, self._port, timeout), self._tls, self._host)
