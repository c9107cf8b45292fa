import { parentPort, workerData } from 'node:worker_threads';

const data: unknown = workerData;
parentPort?.postMessage(data);
