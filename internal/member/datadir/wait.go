package datadir

import "github.com/hashicorp/raft"

// Foundable returns the ID that the cluster gets if the members in Config.First found it.
func (i *Identity) Foundable() [16]byte { return foundersID(i.cfg) }

// Found makes a directory that has waited (Config.Wait) a founder. raft is running by then, so bootstrap
// must have it write the first log entry. If Found is interrupted after it has recorded the cluster's ID,
// the next Open completes it.
func (d *Dir) Found(bootstrap func(raft.Configuration) error) error {
	c := d.cfg
	if err := d.Identity.intend(foundersID(c)); err != nil {
		return err
	}
	if err := c.failpoint("found-entry"); err != nil {
		return err
	}
	if err := bootstrap(firstConfiguration(c.First)); err != nil {
		return err
	}
	if err := c.failpoint("found-done"); err != nil {
		return err
	}
	return d.Identity.change(func(r *record) { r.cluster, r.begun, r.since, r.founding = foundersID(c), true, 1, c.Founding })
}

// intend writes the cluster's ID to the file, but not to memory. The running member must not act as a
// founder before the first entry is durable.
func (i *Identity) intend(cluster [16]byte) error {
	i.saving.Lock()
	defer i.saving.Unlock()
	r := i.get()
	r.cluster = cluster
	return r.save(i.cfg)
}
