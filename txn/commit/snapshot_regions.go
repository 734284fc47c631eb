package commit

import (
	"cmp"
	"fmt"
	"strings"
)

// regionRow is a row of a region's log in the stream of a snapshot. A checkpoint has the rows in its files.
//
//pb:options append=body decode=decodeRegionRow
type regionRow struct {
	key   []byte `pb:"1"`
	value []byte `pb:"2"`
}

// exists reports whether the ledger has ever been a region. The snapshot of any other ledger contains no records about regions.
func (r *Region) exists() bool { return r.ID.Cluster != "" }

// write writes the records of a region. rows is nil in a checkpoint.
func (r *Region) write(e *recordWriter, rows CapturedRows) {
	e.record(recRegion, r.body)
	if rows == nil {
		return
	}

	err := rows.Scan(regionRows, "", func(key, value string) bool {
		e.record(recRegionRow, regionRow{[]byte(key), []byte(value)}.body)
		return e.err == nil
	})

	e.err = cmp.Or(e.err, err)
}

func (r *regions) readRegion(b []byte) (err error) {
	r.Region, err = decodeRegion(b)
	if err == nil && r.origin(r.ID.Origin()) == nil {
		return fmt.Errorf("%w: a region without its origin", errMalformed)
	}
	return err
}

func (r *regions) readRow(b []byte) error {
	row, err := decodeRegionRow(b)
	if err != nil || !strings.HasPrefix(string(row.key), regionRows) {
		return cmp.Or(err, errMalformed)
	}

	r.rows.PutRow(string(row.key), string(row.value))
	return nil
}
