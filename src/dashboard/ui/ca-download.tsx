import { Button } from './controls.tsx';
import { saveFile } from './save-file.ts';

export function CaDownload({ pem }: { pem: string }) {
  return <Button onClick={() => saveFile('ca.pem', 'application/x-pem-file', [pem])}>Download ca.pem</Button>;
}
