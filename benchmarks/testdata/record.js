// The work of BenchmarkRecord in Yjs. A state travels in format 2 and an edit in format 1, the smaller format for each.
const Y = require('yjs');
const { work, rows, stride } = JSON.parse(require('fs').readFileSync(0));

function build() {
  const doc = new Y.Doc(), list = doc.getMap('list');
  for (const row of rows) {
    doc.transact(() => {
      const item = list.set(row.Key, new Y.Map());
      item.set('title', row.Title);
      item.set('quantity', row.Quantity);
      item.set('ticked', true);
      item.set('note', row.Note);
      item.set('tags', Y.Array.from(row.Tags));
    });
  }
  return doc;
}

function edits(doc) {
  const list = doc.getMap('list'), deltas = [], keep = (delta) => deltas.push(delta);
  doc.on('update', keep);
  rows.forEach((row, i) => list.get(rows[i * stride % rows.length].Key).set('note', row.Note));
  doc.off('update', keep);
  return deltas;
}

// time returns the mean nanoseconds of three rounds, after one round that warms up the compiler.
function time(run, prepare = () => {}) {
  let sum = 0;
  for (let round = 0; round < 4; round++) {
    const input = prepare(), start = process.hrtime.bigint();
    run(input);
    if (round > 0) sum += Number(process.hrtime.bigint() - start);
  }
  return sum / 3;
}

const perEdit = (ns) => ({ 'ns/op': ns, 'ns/edit': ns / rows.length });

console.log(JSON.stringify({
  build: () => ({ 'ns/op': time(build) }),
  decode() {
    const whole = Y.encodeStateAsUpdateV2(build());
    return { 'ns/op': time(() => Y.applyUpdateV2(new Y.Doc(), whole)), 'wire-B': whole.length };
  },
  edit() {
    const doc = build();
    return { ...perEdit(time(() => edits(doc))), 'wire-B': Buffer.concat(edits(doc)).length / rows.length };
  },
  apply() {
    const from = build(), to = new Y.Doc();
    Y.applyUpdateV2(to, Y.encodeStateAsUpdateV2(from));
    return perEdit(time((deltas) => deltas.forEach((delta) => Y.applyUpdate(to, delta)), () => edits(from)));
  },
}[work]()));
