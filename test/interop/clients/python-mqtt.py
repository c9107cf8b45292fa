# The paho-mqtt client program; see mqtt-clients.ts for its steps and output.
# Usage: python-mqtt.py PORT 4|5 TOPIC
import json
import queue
import socket
import sys

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.subscribeoptions import SubscribeOptions

DEADLINE_SECONDS = 30
_, port, version, topic = sys.argv
IS_5 = version == "5"


def report_step(step):
    print(f"did: {step}", flush=True)


def expect(got, wanted, description):
    if got != wanted:
        raise AssertionError(f"{description}: got {got!r}, wanted {wanted!r}")


class Client:
    """A blocking wrapper whose callbacks feed queues."""

    def __init__(self, name, persistent=False, will=None):
        self.messages = queue.Queue()
        self.acks = queue.Queue()
        options = {} if IS_5 else {"clean_session": not persistent}
        protocol = mqtt.MQTTv5 if IS_5 else mqtt.MQTTv311
        self.client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, client_id=f"{topic}-{name}", protocol=protocol, **options)
        self.client.on_connect = lambda _c, _u, flags, code, _p: self.acks.put((flags.session_present, code.value))
        self.client.on_message = lambda _c, _u, message: self.messages.put(message)
        self.client.on_subscribe = lambda _c, _u, _m, codes, _p: self.acks.put([code.value for code in codes])
        self.client.on_unsubscribe = lambda _c, _u, _m, _codes, _p: self.acks.put("unsubscribed")
        if will is not None:
            self.client.will_set(will, b"gone", qos=1)
        connect = {}
        if IS_5:
            properties = Properties(PacketTypes.CONNECT)
            properties.SessionExpiryInterval = 600 if persistent else 0
            connect = {"clean_start": not persistent, "properties": properties}
        self.client.connect("127.0.0.1", int(port), **connect)
        self.client.loop_start()
        self.session_present, code = self.acks.get(timeout=DEADLINE_SECONDS)
        expect(code, 0, "CONNACK")

    def subscribe(self, name, qos):
        if IS_5:
            self.client.subscribe(f"{topic}/{name}", options=SubscribeOptions(qos=qos))
        else:
            self.client.subscribe(f"{topic}/{name}", qos)
        expect(self.acks.get(timeout=DEADLINE_SECONDS), [qos], "SUBACK")

    def unsubscribe(self, name):
        self.client.unsubscribe(f"{topic}/{name}")
        expect(self.acks.get(timeout=DEADLINE_SECONDS), "unsubscribed", "UNSUBACK")

    def publish(self, name, payload, qos, retain=False, properties=None):
        info = self.client.publish(f"{topic}/{name}", payload, qos, retain, properties)
        info.wait_for_publish(DEADLINE_SECONDS)
        expect(info.is_published(), True, "published")

    def next(self):
        return self.messages.get(timeout=DEADLINE_SECONDS)

    def close(self):
        self.client.disconnect()
        self.client.loop_stop()

    def trigger_will(self):
        """Closes the socket without DISCONNECT."""
        self.client.socket().shutdown(socket.SHUT_RDWR)
        self.client.loop_stop()


def summary(message):
    return (message.topic[len(topic) + 1:], message.payload.decode(), message.qos, bool(message.retain))


subscriber, publisher = Client("one"), Client("other")
subscriber.subscribe("qos/#", 2)
for qos in (0, 1, 2):
    publisher.publish(f"qos/{qos}", f"at {qos}", qos)
for qos in (0, 1, 2):
    expect(summary(subscriber.next()), (f"qos/{qos}", f"at {qos}", qos, False), "delivery")
subscriber.unsubscribe("qos/#")
report_step("delivered at QoS 0, 1 and 2")

persistent_client = Client("away", persistent=True)
expect(persistent_client.session_present, False, "session present")
persistent_client.subscribe("session", 2)
persistent_client.close()
for qos in (1, 2):
    publisher.publish("session", f"at {qos}", qos)
persistent_client = Client("away", persistent=True)
expect(persistent_client.session_present, True, "session present")
for qos in (1, 2):
    expect(summary(persistent_client.next()), ("session", f"at {qos}", qos, False), "message queued while offline")
persistent_client.close()
report_step("resumed a session")

publisher.publish("retained", "kept", 1, retain=True)
subscriber.subscribe("retained", 1)
expect(summary(subscriber.next()), ("retained", "kept", 1, True), "retained message")
publisher.publish("retained", "", 1, retain=True)
expect(summary(subscriber.next()), ("retained", "", 1, False), "cleared retained message")
report_step("retained and cleared")

subscriber.subscribe("will", 1)
Client("breaks", will=f"{topic}/will").trigger_will()
expect(summary(subscriber.next()), ("will", "gone", 1, False), "will")
report_step("left a will")

properties = None
if IS_5:
    properties = Properties(PacketTypes.PUBLISH)
    properties.ContentType = "text/plain"
    properties.ResponseTopic = f"{topic}/answer"
    properties.CorrelationData = bytes([0, 1, 255])
    properties.PayloadFormatIndicator = 1
    properties.MessageExpiryInterval = 3600
    properties.UserProperty = [("unit", "°C"), ("site", "a"), ("unit", "K")]
publisher.publish("to-kafka", "from MQTT", 2, properties=properties)
report_step("published for Kafka")

subscriber.subscribe("from-kafka", 1)
report_step("subscribed for Kafka")
message = subscriber.next()
received = message.properties
print("message: " + json.dumps({
    "topic": message.topic,
    "payload": message.payload.hex(),
    "contentType": getattr(received, "ContentType", None),
    "responseTopic": getattr(received, "ResponseTopic", None),
    "correlationData": received.CorrelationData.hex() if hasattr(received, "CorrelationData") else None,
    "userProperties": [list(item) for item in getattr(received, "UserProperty", [])],
}), flush=True)
subscriber.close()
publisher.close()
report_step("all")
