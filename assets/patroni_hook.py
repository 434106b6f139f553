# Patroni hook. Arguments: the pgha daemon's socket, a timeout in seconds, and the event.
#
# promote (pre_promote): Patroni holds the leader key and is about to promote PostgreSQL. The daemon responds once the
# kernel has fenced the old primary. Without that response there is no promotion.
#
# stop (before_stop): Patroni is about to stop PostgreSQL. The daemon responds once clients have drained. PostgreSQL
# stops even without a response.
#
# Clients wait while this runs, so it avoids slow imports such as socket.
#
# Written by pgha; changes made here are overwritten.
import _socket
import sys
import time

# An approval expires quickly: if this process was suspended meanwhile, it repeats the request.
APPROVAL_TTL = 2.0


def post(path, timeout):
    s = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
    try:
        s.settimeout(timeout)
        s.connect(sys.argv[1])
        s.sendall(b"POST " + path + b" HTTP/1.0\r\n\r\n")
        response = b""
        while True:
            chunk = s.recv(4096)
            if not chunk:
                break
            response += chunk
    finally:
        s.close()
    head, _, body = response.decode(errors="replace").partition("\r\n\r\n")
    return head.split(" ")[1:2] == ["200"], body.strip()


total_timeout = float(sys.argv[2])
if sys.argv[3] == "stop":
    try:
        ok, reason = post(b"/v1/stop", total_timeout)
    except OSError as e:
        ok, reason = False, "pgha cannot be told that PostgreSQL stops: %s" % e
    if not ok:
        print(reason, file=sys.stderr)
    sys.exit(0)

reason = "pgha was not asked"
deadline = time.monotonic() + total_timeout
while time.monotonic() < deadline:
    sent_at = time.monotonic()
    try:
        ok, body = post(b"/v1/admit", APPROVAL_TTL)
        if ok and time.monotonic() - sent_at < APPROVAL_TTL:
            sys.exit(0)
        reason = "pgha: " + body
    except OSError as e:
        reason = "pgha cannot be asked whether to promote: %s" % e
        time.sleep(0.2)
print(reason, file=sys.stderr)
sys.exit(1)
