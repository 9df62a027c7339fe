"""Reads, writes and watches the keys below shop/. docs/other-languages.md shows how to run it."""

import sys
import time
from pathlib import Path

import grpc

import replkv_pb2 as pb
import replkv_pb2_grpc

RETRYABLE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED)
TIMEOUT = 10  # seconds for one attempt


def connect(target, directory):
    """Returns a stub that spreads its calls over all members that it can reach."""
    credentials = grpc.ssl_channel_credentials(
        root_certificates=(directory / "ca.crt").read_bytes(),
        private_key=(directory / "client.key").read_bytes(),
        certificate_chain=(directory / "client.crt").read_bytes(),
    )
    options = [
        ("grpc.ssl_target_name_override", "replkv.invalid"),
        ("grpc.lb_policy_name", "round_robin"),
        ("grpc.max_reconnect_backoff_ms", 2000),
    ]
    return replkv_pb2_grpc.KVStub(grpc.secure_channel(target, credentials, options))


def pause_or_raise(error):
    if error.code() not in RETRYABLE:
        raise error
    print(f"retrying after {error.code().name}: {error.details()}", file=sys.stderr)
    time.sleep(1)


def retry(call):
    """Repeats a call for a while. Use it only for calls that do no harm if they take effect twice.

    The first attempt fails at once without a connection, and says why. The others wait for one,
    because gRPC for Python reconnects reliably only while a call is in progress.
    """
    for attempt in range(30):
        try:
            return call(timeout=TIMEOUT, wait_for_ready=attempt > 0)
        except grpc.RpcError as error:
            pause_or_raise(error)
    return call(timeout=TIMEOUT, wait_for_ready=True)


def prefix_range(prefix):
    """Returns the range of all keys that begin with prefix."""
    keys = pb.Range(**{"from": prefix})  # from is a keyword in Python
    end = prefix.rstrip(b"\xff")
    if end:
        keys.to = end[:-1] + bytes([end[-1] + 1])
    else:
        keys.open = True
    return keys


def set_if_unchanged(kv, item, value):
    """Writes value unless the key has changed since item was read (compare-and-swap).

    It returns False if the key has changed. After a retry, that change can be the first attempt.
    """
    request = pb.SetRequest(key=item.key, value=value, condition=pb.Condition(if_revision=item.mod_revision))
    try:
        retry(lambda **options: kv.Set(request, **options))
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.FAILED_PRECONDITION:
            raise
        return False
    return True


def watch(kv, keys, revision):
    """Yields each event after revision once and in order, also if members fail."""
    while True:
        request = pb.WatchRequest(range=keys, after_revision=revision, progress_ms=5000)
        events = []
        try:
            # The deadline ends the wait for a member whose machine has vanished.
            for response in kv.Watch(request, timeout=60, wait_for_ready=True):
                events.extend(response.events)
                if not response.continued:  # the revision is complete
                    yield from events
                    events, revision = [], response.revision
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.DEADLINE_EXCEEDED:
                pause_or_raise(error)


def main(target, directory):
    kv = connect(target, Path(directory))

    retry(lambda **options: kv.Set(pb.SetRequest(key=b"shop/apples", value=b"10"), **options))
    item = retry(lambda **options: kv.Get(pb.GetRequest(key=b"shop/apples"), **options)).item
    print("get", item.key, item.value)

    for value in (b"9", b"8"):  # the second write fails, because the first has changed the key
        print("set", value, "succeeded" if set_if_unchanged(kv, item, value) else "found a conflict")

    shop = prefix_range(b"shop/")
    pages = retry(lambda **options: list(kv.Scan(pb.ScanRequest(range=shop), **options)))
    for page in pages:
        for item in page.items:
            print("scan", item.key, item.value)

    print("watching", flush=True)
    for event in watch(kv, shop, pages[0].revision):
        print(pb.Event.Kind.Name(event.kind), event.item.key, event.item.value, flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: example.py ipv4:ADDRESS,ADDRESS,... CREDENTIAL_DIRECTORY")
    try:
        main(*sys.argv[1:])
    except KeyboardInterrupt:
        pass
