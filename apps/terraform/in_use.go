// Refuses a plan that deletes or replaces a network or an image, or changes a network's subnet,
// while a resource that uses it remains.
//
// Terraform deletes an object before it updates the resources that have referred to it, so even a VM
// that the same plan moves away is in the way. Only a user that is deleted or replaced goes first.
// The cluster knows the users, and each resource knows its own fate. Terraform plans them in any
// order, so both leave a note, and the later one reports the conflict. A user that is not planned
// at all, because it is outside the configuration, can only cause a warning.
package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
)

const usersShownMax = 5

// usageNotes has two maps from a user's label.
type usageNotes struct {
	sync.Mutex
	remains  map[string]bool  // false if the plan deletes or replaces it
	blocking map[string]error // the refusal if it remains
}

// noteFate fails if the object remains, and is in the way of a change that has been planned.
func (n *usageNotes) noteFate(label string, remains bool) error {
	n.Lock()
	defer n.Unlock()
	if n.remains[label] = remains; remains {
		return n.blocking[label]
	}
	return nil
}

// noteUsers fails if one of them remains. Otherwise it returns those whose fate is not known yet.
func (n *usageNotes) noteUsers(users []string, refuse func(user string) error) (unplanned []string, err error) {
	n.Lock()
	defer n.Unlock()
	for _, user := range users {
		if remains, isPlanned := n.remains[user]; remains {
			return nil, refuse(user)
		} else if !isPlanned {
			unplanned = append(unplanned, user)
		}
	}
	for _, user := range unplanned {
		n.blocking[user] = refuse(user)
	}
	return unplanned, nil
}

// checkUsers is for a change that the cluster has refused in its present state. `change` is a
// participle such as "deleted", and `nouns` are the kinds of objects that can be in its way.
func (p *planner) checkUsers(ctx context.Context, o object, change string, nouns ...string) error {
	users, err := p.usersOf(ctx, o, nouns)
	if err != nil {
		return err
	}
	hint := "Terraform would do this before it changes what uses the " + p.Noun + ", so take two applies. In the " +
		"first, keep " + p.label(o) + " as it is, "
	if p.Noun == "network" {
		hint += "and give its users another network. A running VM needs `allow_restart = true` to leave it."
	} else {
		hint += "take it out of the CD drives, and start the VMs that have yet to get their disk from it."
	}
	unplanned, err := p.usage.noteUsers(users, func(user string) error {
		return refusal(hint, "%s cannot be %s while it is in use by %s", p.label(o), change, user)
	})
	if len(unplanned) > usersShownMax {
		unplanned = append(unplanned[:usersShownMax], fmt.Sprintf("%d more", len(unplanned)-usersShownMax))
	}
	if len(unplanned) > 0 {
		p.out.Diagnostics.AddWarning(p.label(o)+" is in use by "+strings.Join(unplanned, ", "),
			"It can be "+change+" only if this plan deletes or replaces those, or if they stop using it before the apply.")
	}
	return err
}

// usersOf returns the labels of the objects that use a network or an image.
func (r *objectResource) usersOf(ctx context.Context, o object, nouns []string) (labels []string, err error) {
	for _, noun := range nouns {
		filters := object{"tenant": r.owner(o)}
		if noun == "vm" {
			filters["fields"] = "name,tenant,nics,next_start,devices,disks,base_image"
		}
		if r.owner(o) == "" {
			delete(filters, "tenant")
		}
		all, err := r.api.list(ctx, noun, noun+"s", filters)
		if err != nil {
			return nil, err
		}
		for _, item := range all {
			if user, _ := item.(object); slices.Contains(namesUsedBy(user, r.Noun), o["name"]) {
				labels = append(labels, r.ofKind(noun).label(user))
			}
		}
	}
	return labels, nil
}

// namesUsedBy returns the networks or the images that an item of a list needs, now or at its next start.
func namesUsedBy(user object, noun string) (names []any) {
	items := func(of any, key string) []any {
		members, _ := of.(object)
		list, _ := members[key].([]any)
		return list
	}
	if noun == "network" {
		for _, nic := range slices.Concat(items(user, "nics"), items(user["next_start"], "nics"), []any{user}) {
			members, _ := nic.(object)
			names = append(names, members["network"])
		}
		return names
	}
	for _, disk := range items(user, "disks") {
		if members, _ := disk.(object); text(members, "name") == "" && text(members, "format") == "" {
			names = append(names, user["base_image"]) // the disk has yet to be created
		}
	}
	return slices.Concat(names, items(user["devices"], "cdroms"), items(user["next_start"], "cdroms"))
}
