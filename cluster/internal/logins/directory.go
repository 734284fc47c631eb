package logins

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The names of the kinds of package login. State 1 of a subject is its principal.
const (
	SubjectKind = "login.Subject"
	UserKind    = "login.User"
)

// A principal is Prefix, and so many characters of base 32 in lower case.
const Prefix, Length = "user:", 26

// IsPrincipal says whether a name has the form of those that package login makes.
func IsPrincipal(name string) bool {
	rest, ok := strings.CutPrefix(name, Prefix)
	return ok && len(rest) == Length && strings.Trim(rest, "abcdefghijklmnopqrstuvwxyz234567") == ""
}

// Region is what a Directory needs of its silo's *regions.Regions, which describes the methods.
type Region interface {
	Uses(kind string) bool
	Has(kind string) bool
	MayShare(kind string) error
	AwaitGlobal(ctx context.Context) error
	IsCaughtUp() bool
	Writes(kind string) map[string]uint64
}

// Directory gives a person the same principal in all linked regions. It is stored in the global family builtin.Logins.
//
// Each person has a sequence of derived principals. The first is an HMAC of the subject, and each further one an HMAC of the one
// before. An erasure deletes the variable that has the principal as its key. A deletion is permanent, wins over concurrent
// writes, and leaves only a hash. So the person's current principal is the first whose variable is not deleted, and a first login
// needs no global write.
//
// A principal that was made in another way is published as an alias of the current derived one, and is offered in its place. A
// region never replaces a principal that it has given out, so a person who had one in each of two regions keeps both.
//
// The key of the HMAC is made from the regions' secret, so regions agree on it even before their first contact. It is then
// stored, and does not change with the secret.
type Directory struct {
	Region    Region
	Place     wire.Place
	Secrets   []string
	IsDeleted func(wire.ID) bool
	Delete    func(context.Context, wire.ID) error
	// IsTagDeleted is IsDeleted for the hash of a variable, a commit.Tag.
	IsTagDeleted func(kind string, tag [16]byte) bool
	// IsCurrent waits a moment until a variable shows all that this silo's ledger has applied, and says whether it does.
	IsCurrent func(context.Context, wire.ID) bool
	// AskRegions makes an erasure due in all regions.
	AskRegions func(context.Context) error

	activity  activity
	adoptions adoptions
}

// Each element of a variable begins with one of these.
const (
	// The variable with the empty key has these two.
	keyTag       = "key "       // then a key of the HMAC; the least one counts
	publishedTag = "published " // then a region, one of its ledgers, and the number of its last ledger
	// The variable of a derived principal has these two.
	aliasTag = "alias " // then a principal of the person; the derived one is listed only beside another
	afterTag = "after " // then the time of the erasure of the previous principal, in seconds since 1970
	// The variable of an alias has this one.
	derivedTag = "derived "
)

// entry is the elements of one variable, sorted.
type entry []string

// all returns what follows a tag.
func (e entry) all(tag string) (values []string) {
	for _, element := range e {
		if value, ok := strings.CutPrefix(element, tag); ok {
			values = append(values, value)
		}
	}

	return values
}

// after returns the latest time of an erasure, or 0.
func (e entry) after() (latest int64) {
	for _, text := range e.all(afterTag) {
		at, _ := strconv.ParseInt(text, 10, 64) // only this file writes it
		latest = max(latest, at)
	}
	return latest
}

func idOf(principal string) wire.ID { return wire.NewID(builtin.Logins, principal) }

func (d *Directory) read(ctx context.Context, principal string) (entry, error) {
	if !d.Region.Has(builtin.Logins) {
		return nil, nil
	}
	return builtin.Read(ctx, d.Place, idOf(principal))
}

// add does nothing to a deleted variable.
func (d *Directory) add(ctx context.Context, principal, element string, remove ...string) error {
	if err := d.Region.MayShare(builtin.Logins); err != nil {
		return err
	}
	if err := builtin.Change(ctx, d.Place, idOf(principal), []string{element}, remove); !errors.Is(err, wire.ErrDeleted) {
		return err
	}

	return nil
}

// InUse says whether first logins get their principals from the directory. d may be nil.
func (d *Directory) InUse() bool { return d != nil && d.Region.Uses(builtin.Logins) }

// IsErased says whether this silo knows that any region has erased a principal. It does not wait. d may be nil.
func (d *Directory) IsErased(principal string) bool {
	// An administrator can drop the whole family after a rollback. That deletes its variables, and must erase nobody.
	return d != nil && d.IsDeleted(idOf(principal)) && d.Region.Has(builtin.Logins)
}

// Shared is what the regions share about all logins, as of one moment.
type Shared struct {
	*Directory
	header entry
	key    string // empty if there is neither a stored key nor a secret
}

// Open reads what the regions share. It waits while global variables do.
func (d *Directory) Open(ctx context.Context) (s Shared, err error) {
	if err := d.Region.AwaitGlobal(ctx); err != nil {
		return s, err
	}

	s.Directory = d
	s.header, err = d.read(ctx, "")
	if keys := s.header.all(keyTag); len(keys) > 0 {
		s.key = keys[0]
	} else if len(d.Secrets) > 0 {
		s.key = hex.EncodeToString(sign(slices.Min(d.Secrets), builtin.Logins))
	}

	return s, err
}

func sign(key, text string) []byte {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

// next returns the derived principal that follows another, or the first one of a subject.
func (s Shared) next(previous string) string {
	return Prefix + strings.ToLower(base32.StdEncoding.EncodeToString(sign(s.key, previous))[:Length])
}

// current returns the derived principal of a subject, and its variable.
func (s Shared) current(ctx context.Context, subject string) (string, entry, error) {
	for derived := s.next(subject); ; derived = s.next(derived) {
		if e, err := s.read(ctx, derived); err != nil || !s.IsErased(derived) {
			return derived, e, err
		}
	}
}

// aliases returns those of an entry that are not erased.
func (s Shared) aliases(e entry) []string { return slices.DeleteFunc(e.all(aliasTag), s.IsErased) }

var errErasureArriving = fmt.Errorf("the erasure of this person's last principal is still arriving from another region. Try again: %w", wire.ErrNotExecuted)

// Offer returns the principal for a subject that has none in this region, and the time of the person's last erasure or 0. The
// principal is empty if the silo has no key.
//
// It reads at Majority. A silo learns of a deletion before its variables show the writes that came just before it, so a plain
// read could lack the time of the erasure. It could also lack an alias whose region has already reported it as published.
func (s Shared) Offer(ctx context.Context, subject string) (principal string, erased int64, _ error) {
	if s.key == "" {
		return "", 0, nil
	}

	ctx = variable.WithLevel(ctx, variable.Majority)
	principal, e, err := s.current(ctx, subject)

	// A deletion can arrive before the time of its erasure: a state transfer has its own order, and a log replaces the earlier
	// changes of a deleted variable by the deletion. Even within one entry of the ledger, deletions take effect first.
	if err == nil && principal != s.next(subject) && e.after() == 0 {
		if !s.Region.IsCaughtUp() || !s.IsCurrent(ctx, idOf(principal)) {
			return "", 0, errErasureArriving
		}
		principal, e, err = s.current(ctx, subject) // the transfer may have ended just now
	}

	if others := slices.DeleteFunc(s.aliases(e), func(one string) bool { return one == principal }); len(others) > 0 {
		principal = others[0]
	}

	return principal, e.after(), err
}

// Publish makes the principal that a subject has in this region known to the others. It returns the person's other principals.
func (s Shared) Publish(ctx context.Context, subject, principal string) (others []string, _ error) {
	derived, e, err := s.current(ctx, subject)
	aliases := s.aliases(e)
	if err != nil || principal == derived && len(aliases) == 0 {
		return nil, err
	}
	if slices.Contains(aliases, principal) {
		return slices.DeleteFunc(aliases, func(one string) bool { return one == principal }), nil
	}

	// The way back comes first, so that an erasure finds each alias that is offered.
	if principal != derived {
		var own entry
		own, err = s.read(ctx, principal)
		if err == nil {
			stale := slices.DeleteFunc(own, func(element string) bool {
				return !strings.HasPrefix(element, derivedTag) || element == derivedTag+derived
			})
			err = s.add(ctx, principal, derivedTag+derived, stale...)
		}
	}

	if err != nil {
		return nil, err
	}

	return aliases, s.add(ctx, derived, aliasTag+principal)
}

// derivedOf returns the derived principal of which a principal is an alias, or else the principal itself.
func (s Shared) derivedOf(ctx context.Context, principal string) (string, error) {
	e, err := s.read(ctx, principal)
	if derived := e.all(derivedTag); len(derived) > 0 {
		return derived[0], err
	}
	return principal, err
}

// Aliases returns the published principals of the person who has a principal.
func (s Shared) Aliases(ctx context.Context, principal string) ([]string, error) {
	derived, err := s.derivedOf(ctx, principal)
	if err != nil {
		return nil, err
	}

	e, err := s.read(ctx, derived)
	return s.aliases(e), err
}

// HasEnded says whether a principal is erased, or is an alias of an erased one. The latter was published concurrently with the
// erasure, and is erased now if the variables can be written.
func (s Shared) HasEnded(ctx context.Context, principal string) (bool, error) {
	derived, err := s.derivedOf(ctx, principal)
	if err != nil || !s.IsErased(derived) {
		return false, err
	}

	if !s.IsErased(principal) && s.Region.MayShare(builtin.Logins) == nil {
		err = s.Delete(ctx, idOf(principal))
	}

	return true, err
}

// Erase ends a principal in all regions, and the logins that the person has made up to a time. It returns the time that counts,
// which is an earlier one if the erasure is repeated.
func (s Shared) Erase(ctx context.Context, principal string, now int64) (at int64, _ error) {
	derived, err := s.derivedOf(ctx, principal)
	if err == nil && !s.IsErased(derived) {
		err = s.add(ctx, s.next(derived), afterTag+strconv.FormatInt(now, 10))
		if err == nil {
			err = s.Delete(ctx, idOf(derived))
		}
	}

	if err == nil && principal != derived {
		err = s.Delete(ctx, idOf(principal))
	}

	if err != nil {
		return 0, err
	}

	e, err := s.read(ctx, s.next(derived))
	return e.after(), err
}

// HasKey says whether any region has stored the key, and therefore has logins.
func (s Shared) HasKey() bool { return len(s.header.all(keyTag)) > 0 }

// StoreKey stores the key, if the silo has one.
func (s Shared) StoreKey(ctx context.Context) error {
	if s.key == "" {
		return nil
	}
	return s.add(ctx, "", keyTag+s.key)
}

// Version changes with the key, and whenever a region has published the principals of a ledger for the first time.
func (s Shared) Version() string { return strings.Join(s.header, "\n") }

// NotePublished notes that the principals in one of the ledgers 0 to last of a region are published.
func (s Shared) NotePublished(ctx context.Context, region string, ledger, last int) error {
	if element := publishedMark(region, ledger, last); !slices.Contains(s.header, element) {
		return s.add(ctx, "", element)
	}
	return nil
}

func publishedMark(region string, ledger, last int) string {
	return fmt.Sprintf("%s%s %d %d", publishedTag, region, ledger, last)
}

// HasPublished says whether a region has published the principals in all its ledgers.
func (s Shared) HasPublished(region string) bool {
	return slices.ContainsFunc(s.header.all(publishedTag+region+" 0 "), func(text string) bool {
		last, _ := strconv.Atoi(text) // only this file writes it
		for ledger := range last + 1 {
			if !slices.Contains(s.header, publishedMark(region, ledger, last)) {
				return false
			}
		}

		return true
	})
}
