// Command tasks measures one scenario of bench lists, and prints its CPU time in nanoseconds and its heap in bytes as JSON.
//
//	tasks SCENARIO ROWS READERS
//
// It uses only packages for applications, and builds in every release from 2c29b50 on, with the code that was generated then. If
// the environment variable CPUPROFILE names a file, it writes a profile of the measured part there.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"runtime/pprof"
	"strconv"
	"strings"
	"syscall"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Task is a row.
type Task struct {
	Title, Owner string
	Due          int64
	Done         bool
}

// Tasks is the list.
var Tasks = variable.Map[string, Task]("tasks")

const (
	// typed is the search. Its first letter matches about half of the rows, and all 12 about one in a hundred.
	typed = "send invoice"
	// writes is how many changes the watchers get.
	writes = 200
)

var (
	ctx    = context.Background()
	random = rand.New(rand.NewPCG(1, 2))
	words  = strings.Fields("send invoice call supplier review draft book flight order paper fix printer plan meeting sign contract clean garage pay rent")
)

type cost struct{ CPU, Heap float64 }

func main() {
	if len(os.Args) == 3 && os.Args[1] == clientsRole {
		runClients(os.Args[2])
		return
	}
	scenarios := map[string]func(*server, int) cost{"watchers": watchers, "queries": queries, "typing": typing, "offline": offline, "page": page}
	if len(os.Args) != 4 || scenarios[os.Args[1]] == nil {
		log.Fatal("usage: tasks watchers|queries|typing|offline|page ROWS READERS")
	}
	s := start(must(strconv.Atoi(os.Args[2])))
	check(json.NewEncoder(os.Stdout).Encode(scenarios[os.Args[1]](s, must(strconv.Atoi(os.Args[3])))))
	runtime.KeepAlive(s) // A collection would close the pipe to the clients, and so end them.
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// server is a silo with a filled list, and the process that has its clients.
type server struct {
	*silo.Silo
	clients
	url  string
	rows int
}

func start(rows int) *server {
	s := must(silo.Start(ctx, silo.Config{Grains: Grains(), Quota: silo.Quota{Memory: 8 << 30}, Logger: slog.New(slog.DiscardHandler)}))
	who := func(r *http.Request) (string, error) { return "user " + r.Header.Get("Authorization"), nil }
	routes := http.NewServeMux()
	routes.Handle("/", s.API(who, silo.APIConfig{Serve: []string{"tasks"}}))
	routes.Handle("/edge", s.Edges(who))
	url := "ws" + strings.TrimPrefix(httptest.NewServer(routes).URL, "http")
	c := startClients(url)
	c.open(1)
	for from := 0; from < rows; from += 1000 {
		var entries []string
		for i := from; i < min(from+1000, rows); i++ {
			t := newTask()
			entries = append(entries, fmt.Sprintf(`{"key":%q,"value":{"title":%q,"owner":%q,"due":%d}}`, keyOf(i), t.Title, t.Owner, t.Due))
		}
		c.ask(`{"id":1,"op":"write","name":"tasks","body":{"put":[%s]}}`, strings.Join(entries, ","))
	}
	return &server{s, c, url, rows}
}

func keyOf(row int) string { return fmt.Sprintf("%016x", uint64(row)*0x9e3779b97f4a7c15) }

func newTask() Task {
	word := func() string { return words[random.IntN(len(words))] }
	return Task{Title: word() + " " + word() + " " + word(), Owner: fmt.Sprint("user", random.IntN(50)), Due: 20_000 + random.Int64N(1000)}
}

// liveHeap returns the bytes that are in use. The second collection frees what pools have kept.
func liveHeap() float64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// cpuOf returns the CPU time of this process while f runs, with that of collecting garbage meanwhile.
func cpuOf(f func()) float64 {
	now := func() float64 {
		var u syscall.Rusage
		check(syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return float64(u.Utime.Nano() + u.Stime.Nano())
	}
	runtime.GC()
	if file := os.Getenv("CPUPROFILE"); file != "" {
		check(pprof.StartCPUProfile(must(os.Create(file))))
		defer pprof.StopCPUProfile()
	}
	before := now()
	f()
	return now() - before
}

// watchers measures the heap of sockets that each watch the list as another user, and then the CPU time per write. Each write
// waits until all have got the one before, so that none gets two as one.
func watchers(s *server, n int) cost {
	before := liveHeap()
	s.open(n - 1)
	s.ask(`{"id":1,"op":"watch","name":"tasks"}`)
	heap := liveHeap() - before
	return cost{Heap: heap, CPU: cpuOf(func() {
		for i := range writes {
			check(Tasks.On(s).Set(ctx, keyOf(i%s.rows), newTask()))
			s.await()
		}
	}) / writes}
}

// queries measures the heap of live queries. Half are searches, and half are ranges that match up to all rows.
func queries(s *server, n int) cost {
	before := liveHeap()
	for i := range n {
		where := fmt.Sprintf(`{"field":"value.due","ge":%d}`, 20_000+i*1000/n)
		if i%2 == 1 {
			where = fmt.Sprintf(`{"field":["value.title","value.owner"],"words":"%s user%d"}`, words[i%len(words)], i/2)
		}
		s.ask(`{"id":%d,"op":"watch","name":"tasks","method":"query","body":{"where":%s,"order":[{"field":"value.due"}],"size":20}}`, i+1, where)
	}
	return cost{Heap: liveHeap() - before}
}

func search(letters int) string {
	return fmt.Sprintf(`{"where":{"field":"value.title","words":%q},"order":[{"field":"value.due"}],"size":20}`, typed[:letters])
}

// typing measures a search of a list that nobody else reads. Each letter stops the last live query, and waits for a page of the next.
func typing(s *server, _ int) cost {
	return cost{CPU: cpuOf(func() {
		for letters := 1; letters <= len(typed); letters++ {
			s.ask(`{"id":%d,"op":"watch","name":"tasks","method":"query","body":%s}`, letters, search(letters))
			s.ask(`{"id":%d,"op":"stop"}`, letters)
		}
	})}
}

// offline measures each letter after the first at a device that holds the list.
func offline(s *server, _ int) cost {
	device := must(edge.Open(ctx, edge.Config{Grains: Shared(), Sync: s.url + "/edge"}))
	check(device.Hold(ctx, Tasks.On(device)))
	firstPage := func(letters int) {
		for page, err := range query.On(device, Tasks).Watch(ctx, query.Query[flow.Entry[string, Task]](search(letters))) {
			if check(err); page.Total == 0 {
				log.Fatal("the search has found nothing")
			}
			return
		}
	}
	firstPage(1)
	return cost{CPU: cpuOf(func() {
		for letters := 2; letters <= len(typed); letters++ {
			firstPage(letters)
		}
	}) / float64(len(typed)-1)}
}

// page measures the first query of a list.
func page(s *server, _ int) cost {
	return cost{CPU: cpuOf(func() {
		s.ask(`{"id":1,"op":"read","name":"tasks","method":"query","body":{"order":[{"field":"value.due"}],"size":20}}`)
	})}
}
