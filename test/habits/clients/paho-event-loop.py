# Drives Paho from asyncio as Home Assistant does: one call of loop_read whenever the socket is readable.
# Usage: paho-event-loop.py TRANSPORT HOST PORT CA_FILE USER PASSWORD FILTER=COUNT...
# Subscribes to each filter in turn, and prints it when all its messages have arrived. It never pings.
import asyncio
import sys

import paho.mqtt.client as mqtt

transport, host, port, ca_file, user, password, *steps = sys.argv[1:]


async def main():
    loop = asyncio.get_running_loop()
    messages = asyncio.Queue()
    connected = asyncio.Event()
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, "controller", transport=transport)
    client.tls_set(ca_file)
    client.username_pw_set(user, password)
    client.on_connect = lambda *_: connected.set()
    client.on_message = lambda _client, _data, message: messages.put_nowait(message)
    client.on_socket_open = lambda _client, _data, sock: loop.add_reader(sock, client.loop_read)
    client.on_socket_register_write = lambda _client, _data, sock: loop.add_writer(sock, client.loop_write)
    client.on_socket_unregister_write = lambda _client, _data, sock: loop.remove_writer(sock)
    client.connect(host, int(port), keepalive=3600)
    await connected.wait()
    for step in steps:
        topic_filter, count = step.split("=")
        client.subscribe(topic_filter)
        for _ in range(int(count)):
            await messages.get()
        print(topic_filter, flush=True)


asyncio.run(main())
