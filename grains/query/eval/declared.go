package eval

import (
	"encoding/binary"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// A view's declared order is a function of the application, so it has no sort keys. In a query that keeps this order, a row's key
// consists of the keys of the query's own fields, the encoded row, and the length of that row. Two keys compare by the bytes of
// the fields, and then by the function. A cursor is a key as usual, so it still works after its row has left the view.

// declaredOrder is the order of a view that flow.OrderBy or flow.StoreBy has declared. Nil stands for a query that does not use
// that order.
type declaredOrder struct {
	rows    func(x, y string) (int, error) // see flow.Bound.Order
	grouped bool                           // the query's rows are the values of the view's entries
}

// setDeclared reads the member "declaredOrder" of the query's JSON. In a query of a whole view, it adds the key of the group to
// the order's fields.
func (q *Query) setDeclared(hosted wire.Kind, grouped bool, json []byte) error {
	const loc = "declaredOrder"
	if keepsOrder, err := boolean(loc, json); !keepsOrder {
		return err
	}

	d := &declaredOrder{grouped: grouped}
	if node := hosted.Node(); node != nil {
		d.rows = node.Bound.Order()
	}

	switch row := q.filter.row; {
	case d.rows == nil:
		return invalidQuery(loc, `only a view that flow.OrderBy or flow.StoreBy has declared has an order. Name fields in "order" instead`)
	case row.HidesFields():
		return invalidQuery(loc, `a cursor would show the fields of %s that JSON leaves out. Name fields in "order" instead`, row.Name)
	case !grouped:
		key := &row.Fields[0]
		q.order = append(q.order, sortField{path: &path{steps: []*transcode.Field{key}, typ: key.Type}})
	}

	q.declared = d
	return nil
}

// InDeclaredOrder reports whether the query keeps a view's declared order. Its cursor then contains a whole row.
func (q *Query) InDeclaredOrder() bool { return q.declared != nil }

const lengthBytes = 4

// appendRow completes a sort key: it appends the row and its length to the keys of the query's own fields.
func (d *declaredOrder) appendRow(key, row []byte) []byte {
	if !d.grouped {
		_, row = lastField(row, 2)
	}
	return binary.BigEndian.AppendUint32(append(key, row...), uint32(len(row)))
}

// splitKey reverses appendRow. It fails for the key of the zero cursor, and for a key that a client has forged.
func splitKey(key string) (fields, row string, ok bool) {
	end := len(key) - lengthBytes
	if end < 0 {
		return "", "", false
	}

	length := binary.BigEndian.Uint32([]byte(key[end:]))
	if uint64(length) > uint64(end) {
		return "", "", false
	}

	return key[:end-int(length)], key[end-int(length) : end], true
}

// compare orders two keys. The empty key is before all others.
func (d *declaredOrder) compare(a, b string) (int, error) {
	fieldsOfA, x, okA := splitKey(a)
	fieldsOfB, y, okB := splitKey(b)
	if !okA || !okB {
		return strings.Compare(a, b), nil
	}
	if order := strings.Compare(fieldsOfA, fieldsOfB); order != 0 {
		return order, nil
	}

	return d.rows(x, y)
}

// accepts reports whether the key of a cursor has a row that the view's function can compare.
func (d *declaredOrder) accepts(key string) bool {
	if d == nil {
		return true
	}

	_, row, ok := splitKey(key)
	if !ok {
		return false
	}

	_, err := d.rows(row, row)
	return err == nil
}

// work estimates how many rows are decoded to find the position of one row in a large result.
func (d *declaredOrder) work() int {
	if d == nil {
		return 0
	}
	return 16
}
