package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// In this workload, users store a secret in a grain, a variable and a file. Some then delete their accounts.

// user is a principal whose data was stored. One whose call has failed is left out, because that call could still store data
// after an erasure.
type user struct {
	principal, secret string
	storedAt          int64      // a tick
	deletion          *operation // nil if the user stays
}

// accounts returns silo.Config.Accounts.
func (w *world) accounts() silo.Accounts {
	if !w.plan.On("accounts") {
		return silo.Accounts{}
	}
	return silo.Accounts{Kinds: []string{"app.Person", app.Secrets.Name, "uploads"}, Every: w.stretched(3 * time.Second)}
}

func startAccounts(w *world) workload {
	var users list[*user]
	w.repeat(2, 1500*time.Millisecond, func() {
		u := &user{principal: fmt.Sprint("user-", w.tick()), secret: newSecret()}
		if !w.doAtSilo(w.begin("sign-up %s", u.principal), u.store) {
			return
		}

		u.storedAt = w.tick()
		if found, _ := searchDisks(u.secret, w.main); len(found) > 0 && w.bucket.has(u.secret) {
			w.count("an account is found before its deletion")
		}

		if oneIn(2) && w.hold(upTo(time.Second)) {
			u.deletion = w.begin("delete-account %s", u.principal)
			w.doAtSilo(u.deletion, u.delete)
		}

		users.add(u)
	})

	checkAll := func(ctx context.Context, c grains.Caller, readAt int64) (err error) {
		for _, u := range users.all() {
			err = errors.Join(err, u.check(ctx, c, readAt))
		}
		return err
	}

	return workload{checkRestored: checkAll, check: func() {
		w.awaitErasure(users.all())
		w.eventually("accounts", func(ctx context.Context) error {
			p, err := w.main.anySilo()
			if err != nil {
				return err
			}
			return checkAll(ctx, p.silo, never)
		})
	}}
}

// doAtSilo is do for what clients cannot do. It fails while no silo serves.
func (w *world) doAtSilo(o *operation, r request) bool {
	p, err := w.main.anySilo()
	if err != nil {
		return w.finish(o, "no silo", fmt.Errorf("%w: %w", err, grains.ErrNotExecuted))
	}
	return w.doAt(&p.place, o, r)
}

func (u *user) file() string { return "photo-of-" + u.principal }

func (u *user) store(ctx context.Context, c grains.Caller) error {
	if err := app.GetPerson(c, u.principal).Keep(ctx, u.secret); err != nil {
		return err
	}
	_, err := app.Uploads.At(c, u.file()).Put(ctx, strings.NewReader(u.secret), files.Options{Owner: u.principal})
	return err
}

func (u *user) delete(ctx context.Context, c grains.Caller) error {
	return grains.DeleteAccount(ctx, c, u.principal)
}

// awaitErasure waits until no account awaits its erasure, and then searches the disks and the bucket.
func (w *world) awaitErasure(users []*user) {
	w.eventually("accounts", func(ctx context.Context) error {
		data, err := w.main.admin.Data(ctx)
		if err != nil {
			return err
		}

		waiting, err := data.DeletedAccounts(ctx)
		if err == nil && waiting.Count > 0 {
			return fmt.Errorf("these accounts are not erased: %+v", waiting.Accounts)
		}

		return err
	})

	for _, u := range users {
		if u.deletion == nil || u.deletion.outcome() != succeeded {
			continue
		}

		w.eventually("erasure", func(context.Context) error { return w.checkErased(u.principal, u.secret, w.main) })
		if w.bucket.has(u.secret) {
			w.fail("accounts", "the bucket still has the file after %v", u.deletion)
		}
	}
}

// check requires that a deleted user has no data, and that any other has all of it.
func (u *user) check(ctx context.Context, c grains.Caller, readAt int64) error {
	var want [3]string
	switch {
	case (u.deletion == nil || u.deletion.outcome() == failed) && u.storedAt < readAt:
		want = [3]string{u.secret, u.secret, u.secret}
	case u.deletion == nil || !u.deletion.succeededBefore(readAt):
		return nil
	}

	state, stateErr := app.GetPerson(c, u.principal).Secret(ctx)
	element, variableErr := u.readVariable(ctx, c)
	content, fileErr := u.readFile(ctx, c)
	if err := cmp.Or(stateErr, variableErr, fileErr); err != nil {
		return fmt.Errorf("reading %s: %w", u.principal, err)
	}
	if got := [3]string{state, element, content}; got != want {
		return fmt.Errorf("the grain, the variable and the file of %s have %q, and should have %q (deletion: %v)", u.principal, got, want, u.deletion)
	}

	return nil
}

func (u *user) readVariable(ctx context.Context, c grains.Caller) (text string, _ error) {
	all, err := app.Secrets.At(c, u.principal).All(ctx)
	if err != nil {
		return "", err
	}

	for element := range all {
		text += element
	}

	return text, nil
}

func (u *user) readFile(ctx context.Context, c grains.Caller) (string, error) {
	reader, err := app.Uploads.At(c, u.file()).Open(ctx)
	if errors.Is(err, files.ErrNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer reader.Close()

	content, err := io.ReadAll(reader)
	return string(content), err
}
