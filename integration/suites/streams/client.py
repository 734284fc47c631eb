# Publishes events and reads some, by the protocol of NATS alone. The argument is the port of the server.
import base64, json, socket, sys

server = socket.create_connection(("127.0.0.1", int(sys.argv[1])), 20)
lines = server.makefile("rb")
lines.readline()  # INFO
server.sendall(b'CONNECT {"verbose":false,"headers":true}\r\nSUB replies 1\r\n')


def ask(subject, data, name=None):
    """Sends a message, with a header that names it, and returns the answer."""
    if name is None:
        server.sendall(b"PUB %s replies %d\r\n%s\r\n" % (subject.encode(), len(data), data))
    else:
        header = b"NATS/1.0\r\nNats-Msg-Id: %s\r\n\r\n" % name.encode()
        server.sendall(b"HPUB %s replies %d %d\r\n%s%s\r\n" % (subject.encode(), len(header), len(header) + len(data), header, data))
    while True:
        words = lines.readline().split()
        if words[0] == b"PING":
            server.sendall(b"PONG\r\n")
        elif words[0] == b"MSG":
            answer = json.loads(lines.read(int(words[-1]) + 2))
            if "error" in answer:
                sys.exit(str(answer))
            return answer


def token(key):
    """The text of a key as a part of a subject."""
    plain = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
    return "".join(chr(b) if b in plain else "%%%02X" % b for b in key.encode()) or "%"


def last(stream, key):
    request = {"last_by_subj": "streams.%s.*.%s" % (stream, token(key))}
    answer = ask("$JS.API.STREAM.MSG.GET.streams_" + stream, json.dumps(request).encode())
    return base64.b64decode(answer["message"]["data"])


shop = "Sint-Niklaas, 1."
print(last("notes", "").decode())
sale = last("sales", shop)  # a message of protobuf: field 1 is the item
print(sale[2 : 2 + sale[1]].decode())

for _ in range(2):  # the second is a duplicate
    ask("streams.notes." + token(""), b"from Python", "note-1")
    ask("streams.sales." + token(shop), b"\x0a\x07a glass\x10\x04", "sale-1")
