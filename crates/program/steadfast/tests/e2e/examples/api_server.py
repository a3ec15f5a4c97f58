"""Stands in for a Kubernetes API server. It responds with its host name, and is ready unless /run/not-ready exists."""

import http.server
import os
import socket
import ssl


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        is_failing = self.path == "/readyz" and os.path.exists("/run/not-ready")
        self.send_response(500 if is_failing else 200)
        self.send_header("Content-Length", len(socket.gethostname()))
        self.end_headers()
        self.wfile.write(socket.gethostname().encode())


context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("/root/api.pem")
server = http.server.ThreadingHTTPServer(("", 6443), Handler)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
