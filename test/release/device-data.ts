// Shared by the writer and the test of the fixture `release-devices`.
import { connectMqtt } from './application.ts';

export const ADMIN_PASSWORD = 'fixture-admin-password';
/** Beside the data directory. It maps a device's name to its passwords, oldest first. */
export const PASSWORDS_FILE = 'passwords.json';
export type Passwords = Record<string, string[]>;

/** Only a user that is marked as a device may read its commands. */
export const DEVICES_CONFIG = `
server.data_dir = "data"
log.format = "json"
topics = { partitions = 1, state_partitions = 1 }
security = { mark_devices = true, device_password_hash = "sha-512", login_backoff_max = "0s" }
listener = [
  { name = "mqtt", protocol = "mqtt", bind = "127.0.0.1:0", auth = ["plain"] },
  { name = "http", protocol = "http", bind = "127.0.0.1:0", auth = ["plain"] },
]
user = [{ name = "admin", role = "admin", password = "${ADMIN_PASSWORD}" }]
topic = [{ name = "commands" }]
access = [
  { user = "@devices", allow = ["write"], client_id = "{user}" },
  { user = "@devices", allow = ["read"], mqtt = "commands/{user}/#" },
  { user = "@devices", allow = ["read"], mqtt = "commands/@all/#" },
]
`;

export function connectAs(port: number, name: string, password: string, { clean = false } = {}) {
  return connectMqtt(`mqtt://127.0.0.1:${port}`, { clientId: name, username: name, password, clean });
}
