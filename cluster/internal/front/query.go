package front

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/grains/query/eval"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file answers queries of variables and views. Package eval compiles a query and keeps its result. This file feeds it
// the changes of a view, or the node's shared copy of a variable. It charges their work and memory, and emits the page whenever
// that changes. It reads the source as a read or a watch does, so the same rules are asked at the same times.

// QueryMethod is the method of a read or a watch whose body is a query.
const QueryMethod = "query"

// lightQuery is the size up to which compiling a query costs no more than any request.
const lightQuery = 1 << 10

// paceCompiling counts the work of compiling a request's query, if it has one. That comes before any rule is asked, and each level
// of its conditions scans all that lies below.
func (d *Data) paceCompiling(ctx context.Context, r *Request) {
	if d.Pace != nil && r.Method == QueryMethod && len(r.Body) > lightQuery {
		d.Pace(ctx, eval.MaxConditions*min(len(r.Body), eval.MaxBytes))
	}
}

// query is what the queries of variables and of views have in common.
type query struct {
	data     *Data
	compiled *eval.Query
	result   *eval.Result
	stale    bool   // the page may differ from the last one that was emitted
	emitted  digest // of that page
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
		return nil, Wrong("group", "%s is no view. Leave the group out", k.Name)
	}

	v, err := d.variable(r)
	if err != nil {
		return nil, err
	}

	compiled, err := eval.Compile(k, false, r.Body)
	return &variableQuery{query{data: d, compiled: compiled}, v}, err
}

// reset begins again with an empty source.
func (q *query) reset() {
	q.result = q.compiled.NewJSONResult()
	q.stale = true
}

// apply takes a change of the source. Its work counts first, so a principal that has had its share waits before it causes more.
// What the result grows by counts as memory meanwhile. Afterwards the caller charges the whole result.
func (q *query) apply(ctx context.Context, change []eval.Row) error {
	if q.data.Pace != nil {
		q.data.Pace(ctx, q.compiled.Work(change))
	}

	if err := ctx.Err(); err != nil {
		return err
	}

	growth := contents{release: func() {}}
	defer func() { growth.release() }()

	concerns, err := q.result.Apply(change, func(grown int) error {
		growth.bytes = grown
		return cmp.Or(ctx.Err(), growth.charge(q.data))
	})

	q.stale = q.stale || concerns
	return err
}

// emit sends the page if it has changed. A change of a field that JSON leaves out sends nothing.
func (q *query) emit(emit Emit) error {
	if !q.stale {
		return nil
	}

	json, err := q.result.JSON()
	now := digestOf(string(json))
	q.stale = false

	if err != nil || now == q.emitted {
		return err
	}

	q.emitted = now
	return emit(now.whole(json))
}

// variableQuery is a query of a set or a map.
type variableQuery struct {
	query
	of *variable
}

func (q *variableQuery) target() wire.ID { return q.of.id }

// open returns the request for the rows of the variable, and the query over them. Memory is what the query takes besides the copy.
func (q *variableQuery) open(memory *contents) (copies.Request, *eval.Live) {
	hosted, _ := q.data.Engine.Hosted(q.of.id.Kind())
	live := q.compiled.NewLive(true)
	live.Pace = q.data.Pace
	live.Reserve = func() error {
		memory.bytes = live.Bytes()
		return memory.charge(q.data)
	}

	return q.compiled.Copy(hosted.Variable(), q.of.id, true), live
}

// settle takes the result of an update, and charges it.
func (q *variableQuery) settle(live *eval.Live, memory *contents) error {
	q.result, memory.bytes = live.Result, live.Bytes()
	return memory.charge(q.data)
}

func (q *variableQuery) read(ctx context.Context) ([]byte, error) {
	memory := newContents()
	defer func() { memory.release() }()

	req, live := q.open(&memory)
	err := q.of.readOnce(ctx, req, 0, func(r *copies.Reader) error {
		_, err := live.Update(ctx, r)
		return err
	}, func(f copies.Form) error { return live.Scan(ctx, f) })
	if err == nil {
		err = q.settle(live, &memory)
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
	f, err := q.of.follow(ctx, req)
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
			err = q.settle(live, &memory)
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
	of *view
}

func (q *viewQuery) target() wire.ID { return q.of.target() }

// follow calls changed after each change of the view, until there is an error or changed returns false.
func (q *viewQuery) follow(ctx context.Context, changed func() (more bool, err error)) error {
	memory := newContents()
	defer func() { memory.release() }()

	var failed error
	err := q.of.follow(ctx, func(c Change) (more bool) {
		failed = q.take(ctx, c)
		if failed != nil {
			return false
		}

		memory.bytes = q.result.Bytes()
		failed = memory.charge(q.data)
		if failed == nil {
			more, failed = changed()
		}

		return more && failed == nil
	})

	if failed != nil {
		return failed
	}

	return err
}

// take applies a change. It refuses too large a source before it copies a row, and counts the copies while they wait for their turn.
func (q *viewQuery) take(ctx context.Context, c Change) error {
	bytes := 0
	for _, e := range c.Born {
		bytes += len(e) - len(q.of.first) // The key of a group is no part of a row.
	}

	if err := eval.CheckSource(int64(len(c.Born)), int64(bytes)); err != nil {
		return err
	}

	release, err := q.data.hold(bytes + elementBytes*len(c.Born))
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
		// The query is of a group, whose rows are the values of the view's entries.
		if q.of.first != nil {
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
