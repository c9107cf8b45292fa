// The storage API of a shared-volume cluster.
export type { EpochDirectory } from './epoch-directory.ts';
export { StaleEpochError } from './inheritance.ts';
export { SharedVolume } from './shared-volume.ts';
