# Paho with its defaults, which include an empty client ID.
# Usage: paho-no-client-id.py HOST PORT CA_FILE USER PASSWORD VERSION QOS
# Prints each command, and disconnects after acknowledging one that starts with "last".
import sys

import paho.mqtt.client as mqtt

host, port, ca_file, user, password, version, qos = sys.argv[1:]


def on_message(client, _data, message):
    print(message.payload.decode(), flush=True)
    client.ack(message.mid, message.qos)
    if message.payload.startswith(b"last"):
        client.disconnect()


client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, protocol=int(version), manual_ack=True)
client.tls_set(ca_file)
client.username_pw_set(user, password)
client.on_connect = lambda *_: client.subscribe(f"commands/{user}/#", int(qos))
client.on_message = on_message
client.connect(host, int(port))
client.loop_forever()
