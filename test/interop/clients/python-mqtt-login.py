# Logs in with paho-mqtt and publishes once; see mqtt-security.ts. Prints the first failing reason code, or 0.
# Usage: python-mqtt-login.py ATTEMPT_AS_JSON
import json
import queue
import sys

import paho.mqtt.client as mqtt

attempt = json.loads(sys.argv[1])
codes = queue.Queue()
client = mqtt.Client(
    mqtt.CallbackAPIVersion.VERSION2,
    protocol=mqtt.MQTTv5 if attempt["version"] == 5 else mqtt.MQTTv311,
    transport="websockets" if attempt["scheme"] == "wss" else "tcp",
)
client.tls_set(attempt["ca"], attempt.get("cert"), attempt.get("key"))
if "password" in attempt:
    client.username_pw_set("pump7", attempt["password"])
client.on_connect = lambda _client, _data, _flags, code, _properties: codes.put(code.value)
client.on_publish = lambda _client, _data, _id, code, _properties: codes.put(code.value)
client.connect("127.0.0.1", attempt["port"])
client.loop_start()
code = codes.get(timeout=10)
if code == 0:
    client.publish(attempt["topic"], "x", qos=1)
    code = codes.get(timeout=10)
print(code)
