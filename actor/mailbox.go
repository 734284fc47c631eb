package actor

import (
	"context"
	"runtime/debug"
	"sync"

	protoactor "github.com/asynkron/protoactor-go/actor"
)

// Mailbox returns a function, post, that queues functions for a protoactor-go actor. The actor runs them one at a time and in
// order, until ctx ends. ctx must end before the node stops. post never blocks, so its caller must bound how much it posts.
func (n *Node) Mailbox(ctx context.Context) (post func(func())) {
	root := n.inboxes.root()
	pid := root.Spawn(protoactor.PropsFromFunc(func(c protoactor.Context) {
		if f, ok := c.Message().(func()); ok {
			defer func() {
				if r := recover(); r != nil {
					n.cfg.Logger.Error("a mailbox's handler panicked", "node", n.addr, "panic", r, "stack", string(debug.Stack()))
				}
			}()

			f()
		}
	}, protoactor.WithDispatcher(dispatcher{})))

	var mu sync.Mutex // ensures that nothing is sent after the actor has been stopped
	context.AfterFunc(ctx, func() {
		mu.Lock()
		defer mu.Unlock()
		root.Stop(pid)
	})

	return func(f func()) {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() == nil {
			root.Send(pid, f)
		}
	}
}
