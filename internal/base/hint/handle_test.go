package hint

import "testing"

type store struct{ Handle }

type inCluster [16]byte

func (id inCluster) Cluster() [16]byte { return id }

func TestOnlyTheStoreItselfHasItsHandle(t *testing.T) {
	type byPointer struct{ *store }
	type byValue struct{ store }
	id := [16]byte{1}
	client := &store{}
	local := &store{LocalHandle(inCluster(id))}
	if cluster, own := ClusterOf(local); cluster != id || !own || IsClient(local) {
		t.Errorf("a local store: cluster %x, own %v, client %v", cluster, own, IsClient(local))
	}
	if cluster, own := ClusterOf(client); cluster != [16]byte{} || !own || !IsClient(client) {
		t.Errorf("a client: cluster %x, own %v, client %v", cluster, own, IsClient(client))
	}
	for _, other := range []any{nil, (*store)(nil), byPointer{}, byPointer{client}, &byPointer{local}, &byValue{}, 7} {
		if _, own := ClusterOf(other); own || IsClient(other) {
			t.Errorf("%#v passes for a store of replkv", other)
		}
	}
}
