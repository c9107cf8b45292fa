// Shared by the MQTT mapping, the topic limits and the access rules.

/** Stores, keyed by MQTT topic, the messages that cannot have a Kafka topic. Without `.` or `_`, it cannot collide. */
export const OVERFLOW_TOPIC = 'mqtt-overflow';
