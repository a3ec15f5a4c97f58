"""Keeps 100 pages open as browsers do: each follows the stream, and fetches the overview after every change."""
import http.client, ssl, sys, threading

address, code = sys.argv[1].removeprefix("https://").split("/console/#")
context = ssl._create_unverified_context()


def send(method, path, body=None, **headers):
    connection = http.client.HTTPSConnection(address, context=context)
    connection.request(method, path, body, {"content-type": "application/x-www-form-urlencoded", **headers})
    return connection.getresponse()


def follow():
    for line in send("GET", "/console/changes", cookie=cookie):
        if b"changed" in line and send("GET", "/console/", cookie=cookie).read().endswith(b"</html>"):
            print("page", flush=True)


cookie = send("POST", "/console/sign-in", "secret=" + code).getheader("set-cookie").split(";")[0]
for _ in range(100):
    threading.Thread(target=follow).start()
