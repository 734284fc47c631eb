package front

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/grains/query/eval"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file answers queries of variables and views. Package eval compiles a query and maintains its result. This file feeds it the
// changes of a view, or the copy of a variable that all readers on this silo or device share. It charges the work (Data.Pace) and
// the memory to the caller's quotas, and emits the page whenever the page changes. It reads the source in the same way as a read or
// a watch, so the same rules are evaluated at the same times.

// QueryMethod is the method of a read or a watch whose body is a query.
const QueryMethod = "query"

// smallQueryBytes is the size up to which compiling a query costs no more than any other request.
const smallQueryBytes = 1 << 10

// chargeCompilation charges the work of compiling a request's query, if it has one, and may throttle the caller. Compiling
// happens before any rule is evaluated, and each nesting level of the conditions scans everything below it.
func (d *Data) chargeCompilation(ctx context.Context, r *Request) {
	if d.Pace != nil && r.Method == QueryMethod && len(r.Body) > smallQueryBytes {
		d.Pace(ctx, eval.MaxConditions*min(len(r.Body), eval.MaxBytes))
	}
}

// query is what the queries of variables and of views have in common.
type query struct {
	data     *Data
	compiled *eval.Query
	result   *eval.Result
	stale    bool   // the page may differ from the last one that was emitted
	emitted  digest // the digest of the last emitted page
}

func (d *Data) query(k *transcode.Kind, r *Request) (source, error) {
	if r.Size != 0 || r.After != "" {
		return nil, Wrong("body", "a query has its size and its after in the body. Move them there")
	}

	if k.Is == wire.IsView {
		v, err := d.view(k, r)
		if err != nil {
			return nil, err
		}

		hosted, _ := v.Engine.Hosted(k.Name)
		compiled, err := eval.CompileHosted(k, hosted, r.Group != nil, r.Body)
		if err == nil && compiled.InDeclaredOrder() && viewKeepsUnknown(hosted.Node()) {
			return nil, Wrong("declaredOrder",
				`a cursor would show the fields that the rows of %s keep in a grains.Unknown. Name fields in "order" instead`, k.Name)
		}

		return &viewQuery{query{data: d, compiled: compiled}, v}, err
	}

	if r.Group != nil {
		return nil, Wrong("group", "%s is not a view. Leave the group out", k.Name)
	}

	v, err := d.variable(r)
	if err != nil {
		return nil, err
	}

	compiled, err := eval.Compile(k, false, r.Body)
	return &variableQuery{query{data: d, compiled: compiled}, v}, err
}

// reset restarts the query with an empty source.
func (q *query) reset() {
	q.result = q.compiled.NewJSONResult()
	q.stale = true
}

// apply applies a change of the source. The work is charged first, so a principal that has used up its quota of work waits before
// it causes more. The growth of the result is charged as memory during the call. Afterwards the caller charges the whole result.
func (q *query) apply(ctx context.Context, change []eval.Row) error {
	if q.data.Pace != nil {
		q.data.Pace(ctx, q.compiled.Work(change))
	}

	if err := ctx.Err(); err != nil {
		return err
	}

	growth := contents{release: func() {}}
	defer func() { growth.release() }()

	affectsPage, err := q.result.Apply(change, func(grown int) error {
		growth.bytes = grown
		return cmp.Or(ctx.Err(), growth.charge(q.data))
	})

	q.stale = q.stale || affectsPage
	return err
}

// emit sends the page if it has changed. A change of a field that JSON leaves out sends nothing.
func (q *query) emit(emit Emit) error {
	if !q.stale {
		return nil
	}

	json, err := q.result.JSON()
	current := digestOf(string(json))
	q.stale = false

	if err != nil || current == q.emitted {
		return err
	}

	q.emitted = current
	return emit(current.whole(json))
}

// variableQuery is a query of a set or a map.
type variableQuery struct {
	query
	variable *variable
}

func (q *variableQuery) target() wire.ID { return q.variable.id }

// open returns the request for the rows of the variable, and the live query over them. memory accounts for what the query uses in
// addition to the copy.
func (q *variableQuery) open(memory *contents) (copies.Request, *eval.Live) {
	hosted, _ := q.data.Engine.Hosted(q.variable.id.Kind())
	live := q.compiled.NewLive(true)
	live.Pace = q.data.Pace
	live.Reserve = func() error {
		memory.bytes = live.Bytes()
		return memory.charge(q.data)
	}

	return q.compiled.Copy(hosted.Variable(), q.variable.id, true), live
}

// adoptResult stores the result of an update, and charges its memory.
func (q *variableQuery) adoptResult(live *eval.Live, memory *contents) error {
	q.result, memory.bytes = live.Result, live.Bytes()
	return memory.charge(q.data)
}

func (q *variableQuery) read(ctx context.Context) ([]byte, error) {
	memory := newContents()
	defer func() { memory.release() }()

	req, live := q.open(&memory)
	err := q.variable.readOnce(ctx, req, 0, func(r *copies.Reader) error {
		_, err := live.Update(ctx, r)
		return err
	}, func(f copies.Form) error { return live.Scan(ctx, f) })
	if err == nil {
		err = q.adoptResult(live, &memory)
	}

	if err != nil {
		return nil, err
	}

	return q.result.JSON()
}

func (q *variableQuery) watch(ctx context.Context, emit Emit) error {
	memory := newContents()
	defer func() { memory.release() }()

	req, live := q.open(&memory)
	f, err := q.variable.openReader(ctx, req)
	if err != nil {
		return err
	}
	defer f.close()

	emitIfAllowed := func(u Update) error {
		if err := f.check(ctx); err != nil {
			return err
		}
		return emit(u)
	}

	for err == nil {
		q.stale, err = live.Update(ctx, f.Reader)
		if err == nil && q.stale {
			err = q.adoptResult(live, &memory)
			if err == nil {
				err = q.emit(emitIfAllowed)
			}
		}

		if err == nil {
			err = f.wait(ctx, nil)
		}
	}

	return err
}

// viewQuery is a query of a view, or of the rows of one of its keys.
type viewQuery struct {
	query
	view *view
}

func (q *viewQuery) target() wire.ID { return q.view.target() }

// follow calls changed after each change of the view, until there is an error or changed returns false.
func (q *viewQuery) follow(ctx context.Context, changed func() (more bool, err error)) error {
	memory := newContents()
	defer func() { memory.release() }()

	var failure error
	err := q.view.follow(ctx, func(c Change) (more bool) {
		failure = q.applyChange(ctx, c)
		if failure != nil {
			return false
		}

		memory.bytes = q.result.Bytes()
		failure = memory.charge(q.data)
		if failure == nil {
			more, failure = changed()
		}

		return more && failure == nil
	})

	if failure != nil {
		return failure
	}

	return err
}

// applyChange applies a change: its added rows (Born) and its removed rows (Died). It refuses a source that is too large before it
// copies any row, and charges the copies while they wait to be processed.
func (q *viewQuery) applyChange(ctx context.Context, c Change) error {
	bytes := 0
	for _, e := range c.Born {
		bytes += len(e) - len(q.view.groupEntry) // The key of a group is not part of a row.
	}

	if err := eval.CheckSource(int64(len(c.Born)), int64(bytes)); err != nil {
		return err
	}

	release, err := q.data.chargeMemory(bytes + elementBytes*len(c.Born))
	if err != nil {
		return err
	}
	defer release()

	if c.Whole {
		q.reset()
	}

	return q.apply(ctx, q.appendRows(q.appendRows(nil, c.Died, -1), c.Born, +1))
}

func (q *viewQuery) appendRows(rows []eval.Row, elements []string, weight int64) []eval.Row {
	for _, e := range elements {
		// The query is over a group, whose rows are the values of the view's entries.
		if q.view.groupEntry != nil {
			e = eval.ValueOfEntry([]byte(e))
		}
		rows = append(rows, eval.Row{Elem: e, Weight: weight})
	}

	return rows
}

func (q *viewQuery) read(ctx context.Context) (json []byte, err error) {
	err = q.follow(ctx, func() (more bool, err error) {
		json, err = q.result.JSON()
		return false, err
	})
	return json, err
}

func (q *viewQuery) watch(ctx context.Context, emit Emit) error {
	return q.follow(ctx, func() (bool, error) { return true, q.emit(emit) })
}
