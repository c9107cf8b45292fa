/** The private attribute by which a publisher in the hub's process recognises its own records. */
export const ORIGIN_ATTRIBUTE = '_origin';
