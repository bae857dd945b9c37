package dev

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/internal/operate/admin"
)

const (
	shiftStep = 10
	shiftMax  = 2000
)

// assignPorts finds free ports and updates d.file and d.cfg. It tries the cluster file's ports, then the previous run's, then
// increasing offsets. The ports of running nodes are not checked. The result reserves the ports against other instances of
// connect dev until it is closed.
func (d *dev) assignPorts(running []uint64) (io.Closer, error) {
	claim, taken := clusterfile.ClaimPorts(d.cfg.Members, running)
	if taken == "" {
		if err := os.Remove(clusterfile.MovedFile); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, errors.Join(cli.Failf("%w", err), claim.Close())
		}
		return claim, nil
	}
	shifts := []int{cmp.Or(clusterfile.ReadMove(clusterfile.MovedFile).Shift, shiftStep)}
	for shift := shiftStep; shift <= shiftMax; shift += shiftStep {
		shifts = append(shifts, shift)
	}
	for _, shift := range shifts {
		members := clusterfile.Shifted(d.cfg.Members, shift)
		claim, alsoTaken := clusterfile.ClaimPorts(members, running)
		if alsoTaken != "" {
			continue
		}
		cfg, err := clusterfile.WriteMove(d.file, d.cfg.Members, shift)
		if err != nil {
			return nil, errors.Join(cli.Failf("%s is in use, and the nodes cannot switch to other ports: %w", taken, err), claim.Close())
		}
		d.logf("%s is in use; adding %d to each port of %s: see %s\n"+
			"the CLI uses the new ports automatically while connect dev runs; point your own "+
			"clients to the new ports", taken, shift, d.file, clusterfile.MovedFile)
		d.file, d.cfg = clusterfile.MovedFile, cfg
		return claim, nil
	}
	return nil, cli.Failf("%s is in use, and no free ports were found above it: change the addresses in %s", taken, d.file)
}

// movedMembers returns the members whose peer port in the membership is out of date. This affects only members added after
// bootstrap, since the addresses of initial members are read from the cluster file.
func (d *dev) movedMembers(in *admin.Membership) (list []admin.Member) {
	for _, m := range d.cfg.Members {
		if known, _ := in.Find(m.ID); known != nil && portOf(known.Peer) != portOf(m.Peer) && portOf(m.Peer) != "0" {
			list = append(list, admin.Member{ID: m.ID, Peer: m.Peer, Client: m.Client, Admin: m.Admin})
		}
	}
	return list
}

// readdress updates the addresses of moved members in all groups of the given node.
func (d *dev) readdress(ctx context.Context, at *devNode) {
	ctx, cancel := context.WithTimeout(ctx, 3*StartTimeout)
	defer cancel()
	status, err := at.status(ctx)
	if err != nil {
		return // reportHealth reports unavailable members
	}
	request := func(m *admin.Membership) (admin.ChangeRequest, error) {
		return admin.ChangeRequest{Readdress: d.movedMembers(m)}, nil
	}
	for _, g := range status.Groups {
		if len(d.movedMembers(&g.Membership)) == 0 {
			continue
		}
		if _, err := d.members.ChangeGroup(ctx, g.Group, request); err != nil {
			if !errors.Is(ctx.Err(), context.Canceled) {
				d.logf("some members are still registered with their previous ports; see connect member readdress: %v", err)
			}
			return
		}
	}
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}
