# Runs the named devices of devices.csv. Each prints its commands, and the readings that the hub has acknowledged.
import csv, os, sys, threading, time, uuid
import paho.mqtt.client as mqtt


def report(*words):
    os.write(1, (" ".join(words) + "\n").encode())


def run(row):
    name = row["client_id"]

    def on_connect(client, userdata, flags, reason, properties):
        if reason.is_failure:
            return
        report("connected", name, client.socket().getpeername()[0])
        if not flags.session_present:
            client.subscribe(row["commands_topic"], qos=1)

    acknowledged = threading.Semaphore(0)
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, clean_session=False)
    client.on_connect = on_connect
    client.on_subscribe = lambda *_: report("subscribed", name)
    client.on_publish = lambda *_: acknowledged.release()
    client.on_message = lambda _, __, message: report("command", name, message.payload.decode())
    client.tls_set(ca_certs=row["ca_file"])
    client.username_pw_set(row["username"], row["password"])
    client.reconnect_delay_set(1, 1)
    # Paho counts the 5 s that it spends on a silent address against the keep alive.
    client.connect_async(row["host"], int(row["port"]), keepalive=10)
    client.loop_start()
    while True:
        reading = uuid.uuid4().hex
        client.publish(row["readings_topic"], reading, qos=1)
        acknowledged.acquire()
        report("reading", name, reading)
        time.sleep(0.3)


threads = [
    threading.Thread(target=run, args=[row])
    for row in csv.DictReader(open("devices.csv"))
    if row["client_id"] in sys.argv[1:]
]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
