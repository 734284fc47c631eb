package worker

import (
	"context"
	"errors"
	"fmt"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the boundary to JavaScript. Run sets the global martinelliNode, whose functions the Web Worker's script calls;
// cluster/web/src/offline/program.ts has their types. A callback from JavaScript must not block, so open and begin each
// start a goroutine, which ends by calling the script's function done.

// version changes when cluster/web/src/offline/program.ts can no longer use the program of an earlier release.
const version = 1

// Run serves the worker's script, and never returns. Nothing before it in main may block.
func Run(c Config) {
	p := &program{config: c, cancels: map[int]context.CancelFunc{}}
	js.Global().Set("martinelliNode", map[string]any{
		"version": version, "open": exportFunc(p.open), "begin": exportFunc(p.begin), "cancel": exportFunc(p.cancel),
		"local": true, // Announces support for the field Local in requests. Scripts of earlier releases ignore this, and still work.
	})

	select {}
}

// program is the state behind martinelliNode. It needs no lock: WebAssembly has one thread, and a goroutine runs until it blocks.
type program struct {
	config  Config
	service *service
	cancels map[int]context.CancelFunc // by id, for the requests in progress
}

func exportFunc(f func(args []js.Value)) js.Func {
	return js.FuncOf(func(_ js.Value, args []js.Value) any {
		f(args)
		return nil
	})
}

// open implements the JavaScript function open(settings, token, done). It opens the database and the node.
func (p *program) open(args []js.Value) {
	settings := args[0]
	token := args[1]
	done := args[2]

	nodeConfig := edge.Config{
		Dir: settings.Get("store").String(), Sync: settings.Get("sync").String(), Logger: console{},
		Keep: time.Duration(min(settings.Get("keep").Float()*1e6, 1<<62)), MaxPending: settings.Get("maxPending").Int(),
		WebRTC: p.config.Friends != nil && js.Global().Get("RTCPeerConnection").Truthy(), // workers have none; the script supplies a stand-in
		Token:  func(ctx context.Context) (string, error) { return askToken(ctx, token) },
	}

	go answer(done, func() ([]byte, error) {
		s, err := open(context.Background(), p.config, nodeConfig, settings.Get("user").String())
		if err == nil {
			p.service = s
		}
		return nil, err
	})
}

// begin implements the JavaScript function begin(id, request, done, changed). It serves one JSON request, until the request
// finishes or cancel is called with its id.
func (p *program) begin(args []js.Value) {
	id, request, done, changed, s := args[0].Int(), args[1].String(), args[2], args[3], p.service
	ctx, cancel := context.WithCancel(context.Background())
	p.cancels[id] = cancel

	go answer(done, func() ([]byte, error) {
		defer delete(p.cancels, id)
		defer cancel()
		return s.serve(ctx, []byte(request), func(value []byte) { changed.Invoke(string(value)) })
	})
}

func (p *program) cancel(args []js.Value) {
	if cancel := p.cancels[args[0].Int()]; cancel != nil {
		cancel()
	}
}

// answer runs serve, and calls done with the result or the problem (the error as JSON). A panic fails only this request. If it
// crashed the worker, the tab would retry the request at the next worker.
func answer(done js.Value, serve func() ([]byte, error)) {
	var result, problem []byte
	var err error
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("%w: %v", wire.ErrPanic, v)
		}
		if err != nil {
			problem = errorJSON(err)
		}

		done.Invoke(string(result), string(problem))
	}()

	result, err = serve()
}

// askToken asks the script for the login's token, and waits for its callback.
func askToken(ctx context.Context, ask js.Value) (string, error) {
	var token, failure string
	answered := make(chan struct{})
	var callback js.Func
	callback = exportFunc(func(args []js.Value) {
		token, failure = args[0].String(), args[1].String()
		callback.Release()
		close(answered)
	})

	ask.Invoke(callback)
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case <-answered:
	}

	if failure != "" {
		return "", errors.New(failure)
	}

	return token, nil
}

// console logs to the browser's console. Package slog would make the program larger.
type console struct{}

func (c console) Debug(message string, attributes ...any) { c.log("debug", message, attributes) }
func (c console) Info(message string, attributes ...any)  { c.log("info", message, attributes) }
func (c console) Warn(message string, attributes ...any)  { c.log("warn", message, attributes) }
func (c console) Error(message string, attributes ...any) { c.log("error", message, attributes) }

func (console) log(level, message string, attributes []any) {
	js.Global().Get("console").Call(level, message, fmt.Sprintln(attributes...))
}
