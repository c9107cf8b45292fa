// Draws the manual's SVG chart of throughput ratios.

export interface Bar {
  readonly name: string;
  readonly ratio: number;
}

const WIDTH = 820;
const LEFT = 330;
const RIGHT = WIDTH - 60;
const TOP = 56;
const ROW = 26;

export function drawRatios(bars: readonly Bar[]): string {
  const ratioMax = Math.max(1, ...bars.map(({ ratio }) => ratio));
  const x = (ratio: number): number => Math.round(LEFT + (ratio / ratioMax) * (RIGHT - LEFT));
  const bottom = TOP + bars.length * ROW;
  const marks = bars.flatMap(({ name, ratio }, index) => {
    const y = TOP + index * ROW;
    return [
      `<text x="${LEFT - 10}" y="${y + 16}" text-anchor="end">${name.replaceAll('&', '&amp;').replaceAll('<', '&lt;')}</text>`,
      `<rect x="${LEFT}" y="${y + 4}" width="${x(ratio) - LEFT}" height="16" fill="#4c8ed9"/>`,
      `<text x="${WIDTH - 12}" y="${y + 16}" text-anchor="end">${ratio.toFixed(2)}</text>`,
    ];
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${bottom + 28}" font-family="sans-serif" font-size="13" fill="#222">`,
    '<title>Throughput relative to Kafka and Mosquitto</title>',
    '<rect width="100%" height="100%" fill="#fff"/>',
    '<text x="12" y="24" font-size="15" font-weight="bold">Throughput relative to Kafka and Mosquitto</text>',
    '<text x="12" y="43">The hub flushes before each acknowledgement; its peers do not.</text>',
    `<path d="M${x(1)} ${TOP}V${bottom + 4}" stroke="#777" stroke-dasharray="3 3"/>`,
    `<text x="${x(1)}" y="${bottom + 19}" text-anchor="middle">peer = 1</text>`,
    ...marks,
    '</svg>\n',
  ].join('\n');
}
