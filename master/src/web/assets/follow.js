// Follows the files on a page as they grow, like `tail -F`. What they hold only ever becomes text nodes.

// Of a file that grows faster, the newest part is shown.
const STEP_BYTES = 256 * 1024;
const KEPT_CHARS = 1024 * 1024;

async function get(target, headers) {
  // Not relative: fetch refuses an address with the password that the page may have been opened with.
  const answer = await fetch(location.origin + target, { headers, cache: 'no-store', signal: AbortSignal.timeout(20000) });
  if (!answer.ok) throw new Error(await answer.text() || answer.statusText);
  return answer;
}

// What was added since the last call.
async function readOn(file) {
  const offsetOf = async (query) => (await (await get(file.read + query)).json()).offset;
  const size = await offsetOf('');
  if (size === file.offset) return '';
  if (size < file.offset) {
    file.offset = 0;
    return '\n[file truncated]\n';
  }
  // The agent names a later offset when that output was rotated away.
  const from = await offsetOf(`&offset=${Math.max(file.offset, size - STEP_BYTES)}&length=1`);
  // As bytes: text does not tell how far it reaches in a file that is not UTF-8.
  const answer = await get(file.download, { Range: `bytes=${from}-${from + STEP_BYTES - 1}` });
  const bytes = await answer.arrayBuffer();
  const gap = from > file.offset ? `\n[${from - file.offset} bytes skipped]\n` : '';
  file.offset = from + bytes.byteLength;
  return gap + file.decoder.decode(bytes, { stream: true });
}

async function follow(pre) {
  const [note, link] = ['.note', 'a[download]'].map((part) => pre.closest('.file').querySelector(part));
  const file = { read: pre.dataset.read, download: link.getAttribute('href'), offset: Number(pre.dataset.offset), decoder: new TextDecoder() };
  for (;;) {
    await new Promise((resolve) => { setTimeout(resolve, note.hidden ? 1000 : 3000); });
    if (document.hidden || paused) continue;
    try {
      const text = await readOn(file);
      note.hidden = true;
      const box = pre.parentNode;
      box.hidden = false;
      if (!text) continue;
      // The box scrolls from its end, where it stays by itself. Who scrolled up keeps their place.
      const { scrollTop, scrollHeight } = box;
      pre.append(text);
      if (scrollTop < -1) box.scrollTop = scrollTop - (box.scrollHeight - scrollHeight);
      for (let n = pre.textContent.length; n > KEPT_CHARS; pre.firstChild.remove()) n -= pre.firstChild.length;
    } catch (error) {
      note.hidden = false;
      setText(note, error.message);
    }
  }
}

document.querySelectorAll('pre[data-read]').forEach(follow);
