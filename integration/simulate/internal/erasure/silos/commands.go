package silos

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// give runs a command. It returns nil when all regions have confirmed it.
func (e *erasure) give(c *command) error {
	ctx := c.region.life

	data, err := c.region.admin.Data(ctx)
	if err != nil {
		return err
	}

	if e.byAccount {
		err = e.deleteAccounts(ctx, c, data)
	} else {
		err = e.eraseKeys(ctx, c, data)
	}

	if err != nil && ctx.Err() != nil {
		e.w.mu.Lock()
		e.datedBy = time.Time{} // The restore may lose the command's deletions, and a repetition has a later time.
		e.w.mu.Unlock()
	}

	return err
}

// namedBy returns the principals that the administrator names. If the regions know that they belong to one person, the first
// command may name only one. It must then be refused, or erase all.
func (e *erasure) namedBy(c *command) []*principal {
	w := e.w
	w.mu.Lock()
	defer w.mu.Unlock()

	isUnshared := func(p *principal) bool { return p.seenAt > w.sharedAt.Load() }
	areShared := w.sharedAt.Load() < e.beganAt && !slices.ContainsFunc(c.principals, isUnshared)
	wereUnlinked := len(e.person.unlinkedIn) == len(c.principals) && len(e.person.erasures) == 1

	if len(e.commands) == 1 && e.includes(loginKind) && areShared && wereUnlinked && model.OneIn(2) {
		return []*principal{model.Pick(c.principals...)}
	}

	return c.principals
}

// otherPrincipal finds the principal that a refusal asks the administrator to add.
var otherPrincipal = regexp.MustCompile(`also has the principal (user:[a-z2-7]+)`)

// eraseKeys is siloctl erase. If only confirmations of other regions are missing, it waits for those, as the manual advises.
func (e *erasure) eraseKeys(ctx context.Context, c *command, data *cluster.Data) error {
	var keys []cluster.EraseKey
	for _, p := range e.namedBy(c) {
		for _, kind := range e.kinds {
			keys = append(keys, cluster.EraseKey{Kind: kind, Key: p.name})
		}
	}

	options := cluster.EraseOptions{
		Wait:     model.Pick(time.Millisecond, 5*time.Second, time.Minute),
		Progress: func(step string) { e.beforeStep(c, step) },
	}
	result, err := data.Erase(ctx, keys, options)
	if err == nil {
		e.noteLocal(c)
		e.noteGlobal(c)
		return nil
	}

	e.addAlias(err.Error())

	onlyUnconfirmed := errors.Is(err, cluster.ErrNotErased) && result.Regions != nil && len(result.Remains) == len(result.Regions.Unconfirmed)
	if !onlyUnconfirmed {
		return err
	}

	e.w.Note("#%d: %v", c.beganAt, err)
	e.w.Count("an erasure waits for other regions")
	e.noteLocal(c)

	return e.poll(ctx, func(ctx context.Context) error {
		status, err := c.region.status(ctx)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(status.Region.Links, func(l cluster.LinkReport) bool { return l.ErasureDue }) {
			return fmt.Errorf("the status shows an erasure as due: %+v", status.Region.Links)
		}

		e.noteGlobal(c)
		return nil
	})
}

// beforeStep follows the progress of siloctl erase, and gives faults their chance.
func (e *erasure) beforeStep(c *command, step string) {
	w := e.w

	switch {
	case strings.HasPrefix(step, "waiting"):
	case strings.HasPrefix(step, "dropping"):
		e.noteEnded(c)
		c.region.mayInterrupt(4)
	case strings.HasSuffix(step, "replaces its files"):
		w.Note("#%d: %s", c.beganAt, step)
		c.region.mayInterrupt(3)

		w.mu.Lock()
		c.purgingAt = min(c.purgingAt, w.Tick())
		w.mu.Unlock()
	default:
		c.region.mayInterrupt(16)
	}
}

// deleteAccounts calls DeleteAccount as an application or an administrator does. The cluster must then finish by itself.
func (e *erasure) deleteAccounts(ctx context.Context, c *command, data *cluster.Data) error {
	w := e.w
	w.mu.Lock()
	c.purgingAt = c.beganAt
	w.mu.Unlock()

	named := e.namedBy(c)
	if len(named) == 1 && model.OneIn(3) {
		err := data.DeleteAccount(ctx, named[0].name)
		if err == nil && len(c.principals) == 1 {
			e.noteLocal(c)
			e.noteGlobal(c)
			return nil
		}
		if err != nil && !errors.Is(err, cluster.ErrNotErased) {
			return err
		}
	} else {
		for _, p := range named {
			err := deleteAccountAtSilo(c.region, p.name)
			if err != nil {
				return err
			}
		}
	}

	e.noteEnded(c)
	c.region.mayFail(2)

	return e.poll(ctx, func(ctx context.Context) error { return e.checkQueue(ctx, c, data) })
}

func deleteAccountAtSilo(r *region, principal string) error {
	at, err := r.anySilo()
	if err != nil {
		return err
	}

	return at.do(func(ctx context.Context) error { return grains.DeleteAccount(ctx, at.silo, principal) })
}

// checkQueue returns nil when the command's accounts are erased, and all regions have confirmed that.
func (e *erasure) checkQueue(ctx context.Context, c *command, data *cluster.Data) error {
	queue, err := data.DeletedAccounts(ctx)
	if err != nil {
		return err
	}

	for _, account := range queue.Accounts {
		if !c.includes(account.Principal) {
			continue
		}

		match := otherPrincipal.FindStringSubmatch(account.Obstacle)
		if match != nil && !c.includes(match[1]) && e.addAlias(account.Obstacle) {
			return errOtherPrincipal
		}
		return fmt.Errorf("an account awaits its erasure: %+v", account)
	}
	e.noteLocal(c)

	if len(queue.Unconfirmed) > 0 {
		return fmt.Errorf("these regions have not confirmed: %v", queue.Unconfirmed)
	}
	e.noteGlobal(c)

	return nil
}

// errOtherPrincipal ends a command, because the cluster waits for the deletion of another account.
var errOtherPrincipal = errors.New("the person has another principal")

// poll repeats a check until it succeeds, returns errOtherPrincipal, or ctx ends.
func (e *erasure) poll(ctx context.Context, check func(context.Context) error) error {
	for began := time.Now(); backoff.Sleep(ctx, 300*time.Millisecond+time.Since(began)/8); {
		err := check(ctx)
		if err == nil || errors.Is(err, errOtherPrincipal) {
			return err
		}

		e.w.mu.Lock()
		e.obstacle = err
		e.w.mu.Unlock()
	}

	return errors.New("the region is destroyed")
}

// addAlias includes the principal that a message asks for, and reports whether there is one. No login may have returned it yet.
func (e *erasure) addAlias(message string) bool {
	match := otherPrincipal.FindStringSubmatch(message)
	if match == nil {
		return false
	}

	w := e.w
	w.Count("an erasure must name another principal")
	name := match[1]

	w.mu.Lock()
	defer w.mu.Unlock()

	if !e.person.maySplit {
		w.Fail("one-principal", "%v is refused, because the person also has the principal %s", e, name)
	}
	e.add(e.person.principalNamed(name))

	return true
}

// noteEnded records that a command has ended its logins in its own region. Until the regions have exchanged their principals,
// a region can end only the logins that it has had.
func (e *erasure) noteEnded(c *command) {
	w := e.w
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, p := range c.principals {
		isKnown := w.sharedAt.Load() < c.beganAt || p.givenIn[c.region] && p.seenAt < e.beganAt && !w.plan.On("open-pages")
		if e.includes(loginKind) && isKnown && p.endedIn[c.region] == 0 {
			p.endedIn[c.region] = w.Tick()
		}
	}
}

// noteLocal records that the silos of the command's region have replaced their files, and searches those.
func (e *erasure) noteLocal(c *command) {
	w := e.w

	w.mu.Lock()
	isNews := c.localAt == never
	c.localAt = min(c.localAt, w.Tick())
	if e.datedBy.IsZero() && len(c.principals) == len(e.principals) {
		e.datedBy = time.Now()
	}
	w.mu.Unlock()

	if isNews {
		w.checkDisksOf(c.region)
	}
}

// noteGlobal records that all other regions have confirmed, and searches their disks.
func (e *erasure) noteGlobal(c *command) {
	w := e.w

	w.mu.Lock()
	c.globalAt = w.Tick()
	w.mu.Unlock()

	for _, r := range w.allRegions() {
		if r != c.region {
			w.checkDisksOf(r)
		}
	}
}
