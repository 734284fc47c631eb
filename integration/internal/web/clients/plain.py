"""Calls grains with Python's standard library alone: python3 plain.py http://127.0.0.1:8080/api"""

import json
import sys
import uuid
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from typing import IO, Any
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen


def post(kind: str, key: str, method: str, args: dict[str, object], once: str = "") -> IO[bytes]:
    headers = {"Authorization": "Bearer ada", "Content-Type": "application/json"}
    if once:
        headers["Idempotency-Key"] = once
    url = f"{sys.argv[1]}/grains/{kind}/{quote(key, safe='')}/{method}"
    return urlopen(Request(url, json.dumps(args, default=str).encode(), headers), timeout=60)


def call(kind: str, key: str, method: str, args: dict[str, object], once: str = "") -> Any:
    with post(kind, key, method, args, once) as response:
        return json.loads(response.read() or "null")


def iterate(kind: str, key: str, method: str, args: dict[str, object]) -> Iterator[Any]:
    event = ""
    with post(kind, key, method, args) as response:
        for line in response:
            field, _, text = line.decode().rstrip("\n").partition(": ")
            if field == "event":
                event = text
            elif field == "data" and event == "end":
                return
            elif field == "data" and event == "problem":
                raise RuntimeError(json.loads(text)["detail"])
            elif field == "data":
                yield json.loads(text)["value"]
    raise ConnectionError("the stream was cut")


def main() -> None:
    once = str(uuid.uuid4())
    for _ in range(2):
        balance = int(call("web.Account", "ada", "Deposit", {"amount": 2**53 + 1}, once))
    print("balance", balance)
    try:
        call("web.Account", "ada", "Purchase", {"item": "vineyard", "price": balance + 5})
    except HTTPError as error:
        problem = json.load(error)
        print(error.code, problem["name"], problem["data"])
    sent = datetime(2026, 3, 1, 13, tzinfo=timezone(timedelta(hours=1)))
    parcel = call("web.Room", "post office", "Echo", {"parcel": {"name": "🍷", "sent": sent}})
    print(ascii(parcel["name"]), parcel["sent"])
    print(*iterate("web.Room", "lobby", "Count", {"n": 3, "millis": 0}))


if __name__ == "__main__":
    main()
