"""loopback_only.py MODULE ARGUMENT...: runs a module, and refuses its use of any address beyond loopback."""
import runpy
import sys

LOOPBACK = ("localhost", "127.0.0.1", "::1")


def check_address(event, args):
    # Paho lets the system choose the source of each outgoing connection.
    if event == "socket.bind" and args[1] == ("", 0):
        return
    if event in ("socket.bind", "socket.connect", "socket.sendto") and isinstance(args[1], tuple):
        host = args[1][0]
    elif event in ("socket.getaddrinfo", "socket.gethostbyname"):
        host = args[0]
    else:
        return
    if host not in LOOPBACK:
        message = f"ERROR: {event} for {host!r}; the test allows only loopback"
        # A library may swallow the exception.
        print(message, file=sys.stderr)
        raise PermissionError(message)


sys.addaudithook(check_address)
del sys.argv[0]
runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
