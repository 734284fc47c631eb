// Command sets adds elements to a Set or a GSet as a replica does, and prints the nanoseconds of an add and the bytes of an
// element. It builds in every release from 2d1121a on.
package main

import (
	"fmt"
	"log"
	"os"
	"runtime"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type task struct {
	title    string
	due      int64
	priority int32
}

var fields = wire.Fields{{Tag: 0x0a, Path: "task.title"}, {Tag: 0x10, Path: "task.due"}, {Tag: 0x18, Path: "task.priority"}}

// codec is what grainc would write.
var codec = wire.Codec[task]{
	Append: func(b []byte, v task) []byte {
		if len(v.title) > 0 {
			b = wire.AppendText(append(b, 0x0a), v.title)
		}
		if v.due != 0 {
			b = wire.AppendVarint(append(b, 0x10), wire.ZigZag(v.due))
		}
		if v.priority != 0 {
			b = wire.AppendVarint(append(b, 0x18), wire.ZigZag(v.priority))
		}
		return b
	},
	Decode: func(b []byte) (v task, err error) {
		for r := wire.NewReader(b, fields); ; {
			switch r.Next() {
			case 0:
				return v, r.Err()
			case 0x0a:
				v.title = r.Text()
			case 0x10:
				v.due = wire.ReadInt[int64](&r)
			case 0x18:
				v.priority = wire.ReadInt[int32](&r)
			default:
				r.Skip()
			}
		}
	},
}

func main() {
	n, err := strconv.Atoi(os.Args[2])
	must(err)
	kind := variable.SetKind(variable.Set[task]("tasks"), codec)
	encode := func(e task) []byte { return crdt.AppendSetOp(nil, crdt.SetOp[task]{Add: []task{e}}, codec) }
	if os.Args[1] == "GSet" {
		kind = variable.GSetKind(variable.GSet[task]("tasks"), codec)
		encode = func(e task) []byte { return crdt.NewGSet(codec).Add(e).Append(nil, codec) }
	}
	ops := make([][]byte, n)
	for i := range ops {
		ops[i] = encode(task{"task " + strconv.Itoa(i), 1_800_000_000 + int64(i), int32(1 + i%5)})
	}
	lattice := kind.Variable().Lattice
	checks := lattice.(interface{ Check([]byte) (bool, error) })
	state, own := lattice.New(), []byte(nil)

	before, began := heap(), time.Now()
	for _, op := range ops {
		prepared, err := state.Prepare(0, op)
		must(err)
		var delta []byte
		delta, own, err = lattice.Effect(1, own, prepared)
		must(err)
		_, err = checks.Check(delta)
		must(err)
		novelty, err := state.Join(delta)
		if must(err); novelty == nil {
			log.Fatal("an add has changed nothing")
		}
	}
	took := time.Since(began)
	fmt.Println(float64(took)/float64(n), (heap()-before)/float64(n))
	runtime.KeepAlive(state)
	runtime.KeepAlive(ops)
}

func heap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
