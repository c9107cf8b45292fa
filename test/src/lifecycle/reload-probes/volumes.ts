// The reloadable keys of `[[volume]]`, which need directories and are tested end to end.
const file = 'end-to-end/volume-pool.long.test.ts';
const PLACEMENT = { file, title: 'places new partitions round-robin, and follows reloads' };

export const VOLUME_PROBES = {
  'volume.*.name': PLACEMENT,
  'volume.*.default': PLACEMENT,
  'volume.*.cordoned': PLACEMENT,
  'volume.*.retention_size': { file, title: 'applies the reserve and the size limit of each volume' },
};
