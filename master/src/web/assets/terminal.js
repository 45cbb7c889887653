// The terminal of a task: sends keys, and shows the frames that the master draws. Output only ever becomes text nodes.

const [button, display, keys, outcome] = ['shell', 'screen', 'keys', 'outcome'].map((id) => document.getElementById(id));
// As in "XTerm Control Sequences", PC-Style Function Keys.
const CURSOR_KEYS = { ArrowUp: 'A', ArrowDown: 'B', ArrowRight: 'C', ArrowLeft: 'D', Home: 'H', End: 'F' };
const NAMED_KEYS = { Enter: '\r', Backspace: '\x7f', Tab: '\t', Escape: '\x1b', Delete: '\x1b[3~', PageUp: '\x1b[5~', PageDown: '\x1b[6~' };

// While a shell runs: its session, its newest frame, and the input that waits to be sent.
let shell;

// A browser opens six HTTP/1 connections to a host. Each shell holds one, and input and live pages need the others.
const SHELLS_MAX = 3;
const REPLY_MS = 200;
const tabs = new BroadcastChannel('shells');
let otherShells = 0;
tabs.addEventListener('message', ({ data }) => {
  if (data === 'running') otherShells += 1;
  else if (shell) tabs.postMessage('running');
});

async function checkFreeConnection() {
  otherShells = 0;
  tabs.postMessage('count');
  await new Promise((resolve) => { setTimeout(resolve, REPLY_MS); });
  if (otherShells >= SHELLS_MAX) {
    throw new Error(`this browser has ${otherShells} shells at this master; end one, or use another master.`);
  }
}

async function post(path, body) {
  const request = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) };
  const response = await fetch(location.origin + path, request);
  if (!response.ok) throw new Error(await response.text() || response.statusText);
  return response;
}

function report(text) {
  Object.assign(outcome, { textContent: text, hidden: !text });
}

// One request at a time, so that keys keep their order.
async function type(text) {
  const own = shell;
  if (!own) return;
  own.waiting += text;
  if (own.isSending) return;
  own.isSending = true;
  while (own.waiting) {
    const bytes = new TextEncoder().encode(own.waiting);
    own.waiting = '';
    const data = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));
    await post('/regency/exec/input', { session: own.session, data }).catch((error) => {
      if (own === shell) report(`Input was lost: ${error.message}`);
    });
  }
  own.isSending = false;
}

function show(line) {
  // Heartbeats repeat a frame, and drawing it would end a selection.
  if (line === shell.line) return;
  Object.assign(shell, { line, frame: JSON.parse(line) });
  if (shell.frame.error) throw new Error(shell.frame.error);
  const spans = document.createDocumentFragment();
  for (const [classes, textContent] of shell.frame.spans) {
    spans.append(Object.assign(document.createElement('span'), { className: classes.join(' '), textContent }));
  }
  display.replaceChildren(spans);
  display.scrollTop = display.scrollHeight;
}

function columns() {
  const sample = Object.assign(document.createElement('span'), { textContent: ' '.repeat(100) });
  display.replaceChildren(sample);
  // Less the padding and a scroll bar.
  return Math.max(20, Math.floor(100 * display.clientWidth / sample.offsetWidth) - 7);
}

async function run() {
  await checkFreeConnection();
  const id = crypto.getRandomValues(new Uint32Array(4)).join('x');
  const session = { framework: display.dataset.framework, task: display.dataset.task, id };
  const response = await post(location.pathname, { id, columns: columns() });
  shell = { session, frame: {}, waiting: '' };
  keys.focus();
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = '', piece = await reader.read(); !piece.done; piece = await reader.read()) {
    const lines = (rest + piece.value).split('\n');
    rest = lines.pop();
    if (lines.length) show(lines.at(-1));
  }
  const { status } = await (await post('/regency/exec/wait', session)).json();
  return `Exit status ${status ?? 'unknown'}.`;
}

// Of a key that types no text.
function sequence({ key, ctrlKey, altKey, metaKey, shiftKey, isComposing }) {
  if (!shell || metaKey || altKey || isComposing || (shiftKey && (ctrlKey || key === 'Tab'))) return undefined;
  if (key in CURSOR_KEYS) return (shell.frame.applicationKeys ? '\x1bO' : '\x1b[') + CURSOR_KEYS[key];
  // Ctrl+V pastes.
  if (ctrlKey && /^[a-uw-z[\\\] ]$/i.test(key)) return String.fromCharCode(key.charCodeAt(0) & 0x1f);
  return NAMED_KEYS[key];
}

function typeText(event) {
  if (event.isComposing) return;
  const text = keys.value.replaceAll('\n', '\r').replaceAll('\x1b', '');
  keys.value = '';
  type(event.inputType === 'insertFromPaste' && shell?.frame.bracketedPaste ? `\x1b[200~${text}\x1b[201~` : text);
}

function typeKey(event) {
  const text = sequence(event);
  if (text === undefined) return;
  event.preventDefault();
  type(text);
}

keys.addEventListener('input', typeText);
keys.addEventListener('compositionend', typeText);
keys.addEventListener('keydown', typeKey);
// After a selection, typing and pasting go on in the shell.
display.addEventListener('keydown', (event) => {
  const isInput = event.ctrlKey || event.metaKey ? event.key === 'v' : event.key.length === 1 || event.key === 'Enter';
  if (!isInput) return;
  keys.focus();
  typeKey(event);
});
display.addEventListener('click', () => {
  if (getSelection().isCollapsed) keys.focus();
});
button.addEventListener('click', async () => {
  button.hidden = true;
  report('');
  report(await run().catch((error) => `No shell runs: ${error.message}`));
  shell = undefined;
  button.hidden = false;
});
button.hidden = false;
