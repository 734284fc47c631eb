//go:build js

// Command page is the wine shop's program in a browser. It opens the customer's edge node, gives the page's script
// the customer's actions, and has it draw each change. Package site has the page and builds this program.
//
// The script provides the global object "page", with the field customer and the methods start, draw and fail.
package main

import (
	"context"
	"errors"
	"fmt"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/shopper"
)

// drawInterval is the minimum time between two redraws.
const drawInterval = 30 * time.Millisecond

func main() {
	ctx, page := context.Background(), js.Global().Get("page")
	user := wine.UserID(page.Get("customer").String())
	s, err := open(ctx, user)
	if err != nil {
		page.Call("fail", errorToJS(err))
		select {} // the browser may still call back into the program
	}

	page.Call("start", actions(s))
	page.Call("draw", stateToJS(s.State(ctx)))
	js.Global().Set("firstOutput", js.Global().Get("performance").Call("now"))

	for range s.Changed() {
		page.Call("draw", stateToJS(s.State(ctx)))
		time.Sleep(drawInterval)
	}
}

// open opens the shopper. It retries for up to a second, because a page that is being reloaded may not have released its store
// yet.
func open(ctx context.Context, user wine.UserID) (*shopper.Shopper, error) {
	for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		s, err := shopper.Open(ctx, user, edge.Config{Dir: "wine-" + string(user), Sync: "/edge", WebRTC: true, Logger: console{}})
		if !errors.Is(err, edge.ErrInUse) || time.Since(start) > time.Second {
			return s, err
		}
	}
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
