const $ = id => document.getElementById(id);
const refreshMs = 2000, followMs = 3000, maxRows = 20, maxTables = 1000, maxNames = 8;
let state, paused = false;

// Elements. Data becomes text nodes only, never HTML.

function el(spec, ...children) {
  const [tag, ...classes] = spec.split('.');
  const namespace = /^(svg|poly)/.test(tag) ? '2000/svg' : '1999/xhtml';
  const e = document.createElementNS(`http://www.w3.org/${namespace}`, tag);
  e.classList.add(...classes);
  for (const child of children.flat().filter(Boolean)) {
    if (child.constructor === Object) Object.entries(child).forEach(a => e.setAttribute(...a));
    else e.append(child);
  }
  return e;
}

// patch changes only what differs, so that focus, selected text and a screen reader's place survive an update.
function patch(parent, wanted) {
  const nodes = [...wanted.childNodes];
  nodes.forEach((node, i) => {
    const old = parent.childNodes[i];
    if (!old) parent.append(node);
    else if (old.cloneNode().isEqualNode(node.cloneNode())) patch(old, node);
    else old.replaceWith(node);
  });
  while (parent.childNodes.length > nodes.length) parent.lastChild.remove();
}

const fill = (id, ...children) => patch($(id), el('div', ...children));
const muted = (...text) => el('p.muted', ...text);

function section(id, children) {
  fill(id, children);
  $(id).closest('section').hidden = !$(id).firstChild;
}

// breakable lets a long name wrap after its punctuation, rather than within a word.
const breakable = name => name.split(/(?<=[._-])/).flatMap(part => [part, el('wbr')]);

// copyable shows text with a button that copies it; see the handler under "Controls".
const copyable = (text, what) => el('div.copy', el('code', text), el('button', {'aria-label': `Copy ${what}`}, 'Copy'));

const table = (head, rows, limit = maxRows) => el('div',
  el('table', el('thead', el('tr', head.map(h => el('th', {scope: 'col'}, h)))),
    el('tbody', rows.slice(0, limit).map(([name, ...cells]) =>
      el('tr', el('th', {scope: 'row'}, breakable(name)), cells.map(c => el('td', c)))))),
  rows.length > limit && muted(`and ${count(rows.length - limit)} more`));

// runnable fills in the configuration file. Messages have a placeholder for it, because the checkpoint stores some.
// A text without the placeholder stays as it is, because it may be the name of a table or the id of an event.
const withFile = start => start.replace(/FILE$/, () => state.config_file);
const runnable = text => text.replace(/\bwalrelay(?: [a-z-]+)+? -c FILE\b/g, withFile);

const names = list =>
  list.slice(0, maxNames).join(', ') + (list.length > maxNames ? ` and ${count(list.length - maxNames)} more` : '');

// step shows words, or a command that can be copied. Only the server decides which is which.
const step = ({text, command}, i) => [
  (text || i === 0) && el('p', i === 0 && el('b', 'Fix: '), runnable(text ?? 'run:')),
  command && copyable(command.replace(/^walrelay(?: [a-z-]+)+? -c FILE\b/, withFile), 'the command'),
];

// entry shows a problem, a line of the log or a dead letter. A problem has a message; see problem.Message.
function entry(tone, item) {
  const {code, at, subject = code === 'set-aside' && 'Set aside', detail, tables = [], remedy, command} = item;
  const {text, impact, runbook, steps = [remedy && {text: remedy}, command && {command}]} = item.message ?? item;
  return el(`li.${tone}`,
    at && el('small.muted', `${clock(at)} · ${age(at)} ago`),
    el(tone === 'past' ? 'p' : 'p.headline', subject && el('b', `${subject}: `), runnable(text), ' ',
      runbook && el('a', {href: `${$('runbook').href}#${runbook}`}, 'Runbook')),
    detail && el('code', detail),
    tables.length > 1 && el('p', el('b', `The same for ${count(tables.length - 1)} more: `), names(tables.slice(1))),
    impact && el('p', el('b', 'Impact: '), impact),
    steps.filter(Boolean).flatMap(step),
    item.message && item.id && el('small.muted', `id: ${item.id}${item.accepted ? ', accepted in the file' : ''}`));
}

// Numbers.

const count = n => n.toLocaleString('en', {maximumFractionDigits: n < 10 ? 1 : 0});
const clock = time => new Date(time).toLocaleString('sv'); // as in ISO 8601
const age = time => duration(Math.max(0, Math.round((new Date(state.now) - new Date(time)) / 1000)));
const since = time => `for ${age(time)}, since ${clock(time)}`;

function duration(seconds) {
  const [size, unit] = [[86400, 'days'], [3600, 'h'], [60, 'min']].find(([n]) => seconds >= 2 * n) ?? [1, 's'];
  return `${count(seconds / size)} ${unit}`;
}

function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  return `${count(n / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

// Sections.

// chart draws a column of the history. The axis reaches at least floor, so that noise looks flat.
function chart(title, column, format, floor, note) {
  const points = state.history, now = points.at(-1), peak = Math.max(...points.map(p => p[column]));
  const span = Math.max(60, now[0] - points[0][0]), x = p => 100 - 100 * (now[0] - p[0]) / span;
  const line = points.map(p => `${x(p)},${100 - 100 * p[column] / Math.max(peak, floor)}`).join(' ');
  const label = `${title} over the last ${duration(span)}: from ${format(points[0][column])} to ${format(now[column])}`;
  return el('section.card', el('h2', title),
    el('p.title', el('span.value', format(now[column])), el('small.muted', note)),
    el('svg', {viewBox: '0 0 100 100', preserveAspectRatio: 'none', role: 'img', 'aria-label': label},
      el('polyline.axis', {points: '0,100 100,100'}),
      el('polygon', {points: `${x(points[0])},100 ${line} 100,100`}), el('polyline', {points: line})),
    el('small.title.muted', el('span', `last ${duration(span)}`), el('span', `peak ${format(peak)}`)));
}

// The thresholds are those of deploy/alerts.
const nearLimit = g => g.slot_retained_wal_bytes > 0.8 * g.slot_wal_limit_bytes;

function concerns({status: s, gauges: g, role, dead = []}) {
  const problems = s.problems?.length;
  return [
    ...(s.details ?? []).filter(d => d.warning),
    ...(s.waiting_for ?? []).map(text => ({subject: 'Waiting for', text})),
    ...role === 'standby' ? [] : [
      role && !problems && !g.source_connected &&
        {text: 'Cannot connect to PostgreSQL.', runbook: 'postgresql-is-unreachable'},
      role && !problems && !g.kafka_connected && {text: 'Cannot reach Kafka.', runbook: 'kafka-is-unreachable'},
      s.lag_seconds > 300 && {text: `Delivery is ${duration(s.lag_seconds)} behind.`, runbook: 'walrelaylag'},
      nearLimit(g) && {text: 'The slot is close to max_slot_wal_keep_size.', runbook: 'walrelayretainedwal'},
      g.isr_short_partitions && {
        text: `Under-replicated partitions: ${g.isr_short_partitions}.`,
        remedy: 'Bring back the broker that is down.', runbook: 'walrelayunderreplicated',
      },
    ],
    dead.some(d => new Date(state.now) - new Date(d.at) < 15 * 60e3) &&
      {text: 'Changes became dead letters in the last 15 minutes.', runbook: 'walrelaydeadletters'},
  ].filter(Boolean);
}

const servers = {'kafka-unreachable': 'Kafka', 'postgresql-unreachable': 'PostgreSQL'};

function renderSummary({status: s, gauges: g, role}) {
  const problems = (s.details ?? []).filter(d => !d.warning), warnings = concerns(state);
  const doing = {leader: 'Delivering', standby: 'Standing by'}[role] ?? 'Not delivering';
  let [tone, verdict] = [role ? 'good' : 'warn', doing];
  // A leader keeps its phase until the session gives up.
  const awaited = role === 'leader' && problems.map(p => servers[p.code]).find(Boolean);
  if (awaited) [tone, verdict] = ['bad', 'Not delivering'];
  else if (problems.length) [tone, verdict] = ['bad', role ? 'Delivery has a problem' : doing];
  else if (role && warnings.length) [tone, verdict] = ['warn', `${doing}, with warnings`];
  document.title = `${verdict} · ${s.name} · walrelay`;
  $('verdict').className = tone;
  fill('verdict', verdict);
  // Each attempt at a waiting event passes through the phases of a start.
  if (s.waiting_event) fill('phase', `blocked by an event ${since(s.waiting_event.since)}`);
  else if (awaited) fill('phase', `${role} · waiting for ${awaited}`);
  else fill('phase', role ? `${role} · ${s.phase} ${since(s.since)}` : `${since(state.last_role || s.since)} · ${s.phase}`);
  const connection = up => up ? el('dd.good', 'connected') : el('dd.bad', 'not connected');
  const lastRecord = g.last_record_timestamp_seconds, reload = s.last_reload;
  fill('facts', Object.entries({
    PostgreSQL: connection(g.source_connected),
    Kafka: g.source_connected ? connection(g.kafka_connected) : el('dd', 'not tried'),
    'Last record': el('dd', lastRecord ? `${age(lastRecord * 1000)} ago` : 'none yet'),
    ...reload && {'Last reload': el(reload.reason ? 'dd.bad' : 'dd', `${reload.result} ${age(reload.time)} ago`)},
  }).map(([name, value]) => el('div', el('dt', name), value)));
  const entries = (tone, list) => [...list.slice(0, maxRows).map(p => entry(tone, p)), list.length > maxRows &&
    el('li.muted', `and ${count(list.length - maxRows)} more: see ${runnable('walrelay status -c FILE -o json')}`)];
  section('attention', [...entries('bad', problems), ...entries('warn', warnings)]);
  section('notes', entries('past', s.notes ?? []));
}

function wal({status: s, gauges: g, role}) {
  if (role === 'standby') return [muted('The leader reports it.')];
  const retained = Math.max(g.slot_retained_wal_bytes, s.replay?.retained_wal_bytes ?? 0);
  const limit = g.slot_wal_limit_bytes, limited = limit !== undefined;
  if (!role && !retained) return [muted('Not measured yet.')];
  return [
    el('p', el('span.value', bytes(retained)), limited && ` of ${bytes(limit)} (max_slot_wal_keep_size)`,
      !g.source_connected && ' at the last contact'),
    limited &&
      el(nearLimit(g) ? 'progress.bad' : 'progress', {value: retained, max: limit, 'aria-label': 'Retained WAL'}),
    muted(limited ? `Slot ${s.slot} must stay below this limit.`
      : `The server sets no limit, so slot ${s.slot} can fill its disk.`),
    s.confirmed && muted(`It retains ${bytes(g.slot_retained_wal_bytes)}, and is confirmed up to ${s.confirmed}.`),
    s.replay && muted(`${s.replay.slot} retains ${bytes(s.replay.retained_wal_bytes)} for replays.`),
  ];
}

// replay shows how far back a replay can start. The time is rounded up, because an earlier one is refused.
function replay({oldest_lsn: lsn, oldest_time: time, reach}) {
  const from = time && new Date(Math.floor(new Date(time) / 1000 + 1) * 1000).toISOString().replace('.000', '');
  return [
    el('p', 'Changes can be delivered again from ', el('code', lsn), from && [' or ', el('code', from), ` (${age(time)} ago)`]),
    reach && muted(`At ${bytes(reach.wal_bytes_per_second)}/s of WAL, replay reaches back about ` +
      `${duration(reach.seconds)}. For more, raise ${reach.limited_by}.`),
    muted('This command counts the changes. To start later, give it the position of a record, or use --from-time.'),
    copyable(runnable(`walrelay replay -c FILE --from-lsn ${lsn} --dry-run`), 'the replay command'),
  ];
}

function snapshot(n) {
  if (!n?.total) return [muted('No table is being read.')];
  if (n.done === n.total) return [el('p.value', 'Complete'), muted(`${count(n.done)} of ${count(n.total)} tables read`)];
  const open = Object.entries(n.tables).filter(([, t]) => t.state !== 'done').sort((a, b) => b[1].rows - a[1].rows);
  return [
    el('p.value', n.paused === open.length ? 'Paused'
      : 'seconds_left' in n ? `${duration(n.seconds_left)} left` : 'Time left unknown'),
    el('progress', {value: n.part_done, 'aria-label': 'Snapshot'}),
    muted(`${count(n.total - n.done)} of ${count(n.total)} tables left · ${count(n.rows_per_second)} rows/s`),
    n.waiting_for && muted(`Waiting for: ${n.waiting_for}`),
    table(['Table', 'State', 'Rows'], open.map(([name, t]) =>
      [name, t.state, count(t.rows) + (t.estimate >= t.rows ? ` of ~${count(t.estimate)}` : '')])),
  ];
}

// audit shows the progress, and the differences that were repaired. The open ones need attention.
function audit({audit: tables, audit_progress: progress}) {
  if (!tables) return [];
  const repaired = tables.filter(t => t.repaired && !t.differences).slice(0, maxRows);
  return [
    el('p', progress),
    el('progress', {value: tables.filter(t => t.differences || t.equal_up_to && !t.outdated).length,
      max: tables.length, 'aria-label': 'Tables compared'}),
    el('ul', repaired.map(t => entry('past', {subject: t.table, text: t.summary}))),
  ];
}

// The states that a problem gives its tables, by its code. The first that applies is shown, and sorts first.
const troubles = [['set-aside', 'set aside', 'bad'], ['audit-differs', 'differs', 'bad'],
  ['topic-stale', 'may be stale', 'warn'], ['audit-failed', 'cannot be compared', 'warn']];

// tableRows joins what the status has about each table.
function tableRows({captured = {}, snapshot, audit = [], details = []}) {
  const rows = new Map(), row = name => rows.get(name) ??
    rows.set(name, {name, state: 'captured', rank: troubles.length + 1, rows: -1}).get(name);
  for (const [name, estimate] of Object.entries(captured)) row(name).rows = estimate;
  for (const [name, t] of Object.entries(snapshot?.tables ?? {})) {
    if (t.state !== 'done') Object.assign(row(name), {state: `snapshot ${t.state}`, rank: troubles.length});
    else if (rows.get(name)?.rows <= 0 && t.rows) row(name).rows = t.rows; // it was not analyzed yet
  }
  for (const t of audit) if (!t.outdated && !t.differences && !t.incomplete) row(t.table).compared = t.equal_up_to;
  troubles.forEach(([code, state, tone], rank) => details.filter(d => d.code === code).flatMap(d => d.tables ?? [])
    .forEach(name => rank < row(name).rank && Object.assign(row(name), {state, tone, rank})));
  return [...rows.values()].sort((a, b) => a.rank - b.rank || (a.name < b.name ? -1 : 1));
}

function renderTables() {
  const s = state.status, filter = $('table-filter').value.trim().toLowerCase(), all = tableRows(s);
  const rows = all.filter(t => [t.name, t.state].some(text => text.toLowerCase().includes(filter))).map(t => [
    t.name, el(t.tone ? `span.${t.tone}` : 'span', t.state), t.rows < 0 ? 'unknown' : `~${count(t.rows)}`,
    t.compared ? `${age(t.compared)} ago` : '–',
  ]);
  section('tables', all.length > 0 && [
    muted(filter && `${count(rows.length)} of `, `${count(all.length)} in all`,
      !s.audit && !state.audited && ' · the audit is off'),
    el('div.rows', {tabindex: 0, role: 'region', 'aria-label': 'Tables'},
      rows.length ? table(['Table', 'State', 'Rows', 'Compared'], rows, maxTables)
        : muted('No table matches.')),
  ]);
}

function renderTopics() {
  const filter = $('filter').value.toLowerCase();
  const rows = (state.topics ?? []).filter(t => t.name.toLowerCase().includes(filter))
    .sort((a, b) => b.rate - a.rate || b.delivered - a.delivered || a.name.localeCompare(b.name))
    .map(t => [t.name || '(no topic)', count(t.rate), count(t.delivered), count(t.dead)]);
  fill('topics', rows.length ? table(['Topic', 'Per second', 'Since start', 'Dead letters'], rows)
    : muted(filter ? 'No topic matches.' : 'This process has delivered no records yet.'));
}

function render() {
  const s = state.status, polling = s.mode === 'polling', catchUp = s.catch_up_seconds;
  const n = s.snapshot, noRateYet = state.role && n && n.done + (n.paused ?? 0) < n.total && !s.delivered_bytes_per_second;
  const past = list => list?.toReversed().map(e => entry('past', e)) ?? el('li.muted', 'None since the start.');
  fill('name', s.name);
  fill('version', state.version);
  renderSummary(state);
  fill('charts',
    chart('Lag in time', 1, duration, 10,
      catchUp === 'never' ? !noRateYet && 'not catching up' : catchUp > 2 && `caught up in ${duration(catchUp)}`),
    !polling && chart('Lag in bytes', 2, bytes, 1 << 20, !state.role && 'as last measured'),
    chart('Records per second', 3, count, 10));
  $('charts').hidden = state.role === 'standby';
  section('wal', !polling && wal(state));
  section('snapshot', !polling && snapshot(s.snapshot));
  section('replay', s.replay && replay(s.replay));
  section('audit', audit(s));
  renderTables();
  section('outbox', s.tables && [
    !state.gauges.source_connected && muted('As last counted. PostgreSQL is not connected, so more rows may be pending.'),
    table(['Table', 'Pending rows', 'Oldest'],
      s.tables.toSorted((a, b) => b.oldest_pending_seconds - a.oldest_pending_seconds)
        .map(t => [t.table, count(t.pending_rows), duration(t.oldest_pending_seconds)])),
  ]);
  renderTopics();
  fill('errors', past(state.errors));
  fill('dead', past(state.dead?.map(d => ({...d, detail: d.detail && `position ${d.detail}`}))));
  fill('locked', muted('Records contain row data. Set ', el('code', 'admin.token'), ' to see them here, or run:'),
    copyable(runnable('walrelay tail -c FILE'), 'the command'));
  $('tail').hidden = $('logout').hidden = !state.protected;
  $('locked').hidden = $('endpoints').hidden = state.protected;
}

// Requests.

// poller returns a function that fetches now, and again while repeat() is true. A call cancels the previous one.
function poller(url, interval, timeout, repeat, handle) {
  let timer, current;
  return async function poll(enabled = true) {
    clearTimeout(timer);
    current?.abort();
    if (!enabled) return;
    const {signal} = current = new AbortController();
    const headers = sessionStorage.token ? {Authorization: `Bearer ${sessionStorage.token}`} : {};
    const answer = await fetch(url(), {headers, signal: AbortSignal.any([signal, AbortSignal.timeout(timeout)])})
      .then(async r => [r.status, await r.text()]).catch(() => [0, 'no response']);
    if (signal.aborted) return;
    timer = setTimeout(() => poll(!paused && repeat()), interval);
    handle(...answer);
  };
}

const refresh = poller(() => 'page/state', refreshMs, 10e3, () => $('login').hidden, (code, body) => {
  $('loading').hidden = true;
  $('board').classList.toggle('stale', code !== 200);
  $('login').hidden = code !== 401;
  if (code === 401) {
    fill('notice', sessionStorage.token && 'The token was rejected.');
    sessionStorage.removeItem('token');
    $('board').hidden = $('logout').hidden = $('pause').hidden = $('endpoints').hidden = true;
    $('token').focus();
  } else if (code !== 200) {
    document.title = 'No contact · walrelay';
    fill('verdict', 'No contact');
    fill('notice', `No status from walrelay (${body.trim().slice(0, 200)}). Check the process and its log.`,
      state && ` The values below are from ${clock(state.now)}.`);
  } else {
    state = JSON.parse(body);
    fill('notice');
    render();
    $('board').hidden = $('pause').hidden = false;
  }
});

let tailQuery = '';
const following = () => $('follow').checked && !document.hidden && !$('board').hidden;
const tail = poller(() => `page/records${tailQuery}`, followMs, 30e3, following, (code, body) => {
  const lines = code === 200 ? body.split('\n').filter(Boolean).reverse() : [];
  fill('tail-status',
    code !== 200 ? `Cannot read records: ${body}` : lines.length ? 'Newest first.' : 'No records yet.');
  // The server escapes control characters in the data, so these are its own colors.
  fill('records', lines.map(line => el('li', line.split(/\x1b\[(\d+m.*?)\x1b\[0m/)
    .map((part, i) => i % 2 ? el(`span.ansi${part.slice(0, 2)}`, part.slice(3)) : part))));
});

// Controls.

function setTheme(theme) {
  document.documentElement.dataset.theme = localStorage.theme = theme;
  fill('theme', `Theme: ${theme}`);
}

$('theme').onclick = () => setTheme({auto: 'dark', dark: 'light'}[localStorage.theme] ?? 'auto');
// navigator.clipboard exists only with HTTPS or on localhost. The selection also shows what was copied.
$('board').onclick = ({target}) => {
  if (!target.matches('.copy button')) return;
  getSelection().selectAllChildren(target.previousSibling);
  if (document.execCommand('copy')) target.textContent = 'Copied';
};
$('filter').oninput = renderTopics;
$('table-filter').oninput = renderTables;
$('pause').onclick = () => {
  paused = !paused;
  fill('pause', paused ? 'Resume updates' : 'Pause updates');
  fill('notice', paused && 'This page is not being updated. The connector is not affected.');
  refresh(!paused);
  tail(!paused && following());
};
$('login').onsubmit = event => {
  event.preventDefault();
  sessionStorage.token = $('token').value;
  $('token').value = '';
  $('loading').hidden = false;
  refresh();
};
$('logout').onclick = () => {
  sessionStorage.removeItem('token');
  location.reload();
};
$('tail').onsubmit = event => {
  event.preventDefault();
  const name = $('source').value.trim();
  tailQuery = name && `?name=${encodeURIComponent(name)}`;
  fill('tail-status', 'Reading…');
  tail();
};
$('follow').onchange = () => following() && $('tail').requestSubmit();
document.onvisibilitychange = () => !paused && following() && tail();
setTheme(localStorage.theme ?? 'auto');
refresh();
