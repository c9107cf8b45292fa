"""Sends each line of stdin with the client's default retries. Usage: python-lines.py CLIENT PORT KEY"""
import sys
import threading

name, port, key = sys.argv[1], int(sys.argv[2]), sys.argv[3]

if name == "librdkafka":
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": f"127.0.0.1:{port}", "enable.idempotence": True})
    for line in sys.stdin:
        producer.produce("plant", line.strip(), key)
else:
    import paho.mqtt.client as mqtt

    protocol = mqtt.MQTTv5 if name == "paho-5" else mqtt.MQTTv311
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, protocol=protocol)
    # Paho resends after CONNACK, but sends a new message as soon as it has a socket. The UNSUBACK shows that
    # it has queued its resends, so that a new line cannot overtake them.
    has_resent = threading.Event()
    client.on_connect = lambda *_: client.unsubscribe(key)
    client.on_unsubscribe = lambda *_: has_resent.set()
    client.on_disconnect = lambda *_: has_resent.clear()
    client.connect("127.0.0.1", port)
    client.loop_start()
    for line in sys.stdin:
        has_resent.wait()
        client.publish(key, line.strip(), qos=1)
