package wire

import (
	"fmt"
	"time"
)

// OverQuota is the error of a request that did not run, because its principal has used up a quota at the silo. It is an
// ErrOverloaded.
type OverQuota struct {
	// Quota names a field of silo.Quota, such as "Calls".
	Quota string
	// Wait is how long to wait before the next try.
	Wait time.Duration
}

func (e *OverQuota) Error() string {
	return fmt.Sprintf("the principal has used up its quota (%s). Try again in %v: %v", e.Quota, e.Wait, ErrNotExecuted)
}

// Unwrap returns ErrOverloaded.
func (e *OverQuota) Unwrap() error { return ErrOverloaded }

// Append appends the encoding.
func (e *OverQuota) Append(b []byte) []byte {
	return AppendUint(AppendString(b, 1, e.Quota), 2, uint64(e.Wait))
}

// DecodeOverQuota decodes a field that has the encoding of [OverQuota.Append].
func DecodeOverQuota(f Field) (*OverQuota, error) {
	e := new(OverQuota)
	b, err := f.Bytes()
	if err != nil {
		return e, err
	}
	return e, EachField(b, func(f Field) (err error) {
		switch f.Number {
		case 1:
			e.Quota, err = f.String()
		case 2:
			var n uint64
			n, err = f.Uint()
			e.Wait = time.Duration(min(n, 1<<60))
		}
		return err
	})
}
