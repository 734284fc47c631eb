package actor

import (
	"context"
	"runtime/debug"
	"sync"

	protoactor "github.com/asynkron/protoactor-go/actor"
)

// Mailbox returns post, which has functions run one at a time and in order by an actor of protoactor-go, until ctx ends. It
// must end before the node stops. Post never waits, so its caller bounds what it posts.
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

	var mu sync.Mutex // so that nothing comes behind the actor's end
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
