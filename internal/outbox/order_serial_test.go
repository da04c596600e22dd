package outbox

import "testing"

func TestOnlyNumbersThatTheServerDrawsSinglyProveAnOrder(t *testing.T) {
	s := newStand(t, `CREATE SEQUENCE shared; CREATE SEQUENCE pooled INCREMENT 50;
CREATE TABLE outbox (serial bigserial, identity int GENERATED ALWAYS AS IDENTITY, shared int DEFAULT nextval('shared'),
  cached int GENERATED ALWAYS AS IDENTITY (CACHE 20), pooled int DEFAULT nextval('pooled'), plain int)`)
	conn := s.connect()
	for column, want := range map[string]bool{
		"serial": true, "identity": true, "shared": true, "cached": false, "pooled": false, "plain": false,
	} {
		table := Table{OID: s.oid("outbox"), Order: Order{Lead: column, Sequence: Sequence{rowNumber: true}}}
		err := table.ReadSerial(t.Context(), conn)
		if text, certain := table.Order.Explain(); certain != want || err != nil {
			t.Errorf("%s: %s; certain: %t, error %v", column, text, certain, err)
		}
	}
}
