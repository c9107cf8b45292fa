// A child process that holds sockets for device-sockets.ts.
import type { Duplex } from 'node:stream';
import { type Destination, openLocalSocket, type RelayMessage } from './device-sockets.ts';

const sockets = new Map<number, Duplex>();
const send = (...message: RelayMessage): void => void process.send!(message, () => {});

function open(id: number, destination: Destination): void {
  const socket = openLocalSocket(destination);
  sockets.set(id, socket);
  socket.on('secureConnect', () => send(id, 'secureConnect'));
  socket.on('data', (bytes: Buffer) => send(id, 'data', bytes));
  socket.on('error', () => socket.destroy());
  socket.on('close', () => {
    sockets.delete(id);
    send(id, 'close');
  });
}

process.on('message', ([id, type, value]: RelayMessage) => {
  if (type === 'connect') open(id, value);
  else if (type === 'data') sockets.get(id)?.write(value);
  else if (type === 'end') sockets.get(id)?.end();
  else sockets.get(id)?.destroy();
});
process.on('disconnect', () => process.exit());
