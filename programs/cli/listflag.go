package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client/input"
)

// ListHelp ends the help of each "update" command that changes lists.
const ListHelp = `A flag that may be repeated adds to its list, and the same flag with "remove-" before its name takes
items off. One command can do both. It prints the resulting lists.`

// RemoveFlags adds --remove-NAME for each named flag of an "update" command. See [ChangeList].
func RemoveFlags(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		add := cmd.Flags().StringArray
		if cmd.Flags().Lookup(name).Value.Type() == "stringSlice" {
			add = cmd.Flags().StringSlice
		}
		add("remove-"+name, nil, "an item to remove from the list of --"+name+"; may be repeated")
	}
}

// ListGiven reports whether the command line changes one of the named lists.
func ListGiven(f *pflag.FlagSet, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return f.Changed(name) || f.Changed("remove-"+name) })
}

// ChangeList returns a list without the items of --remove-NAME, and then with those of --NAME. It refuses to remove an
// item that is absent, because a typing error would otherwise leave access open.
//
// An empty list may stand for a default, such as all types of challenge. whenEmpty then has the default's items. The
// change starts from them, and must leave an item, because the default would otherwise come back.
func ChangeList(f *pflag.FlagSet, name string, list []string, whenEmpty ...string) ([]string, error) {
	if !ListGiven(f, name) {
		return list, nil
	}
	if len(list) == 0 {
		list = whenEmpty
	}
	added := listItems(f, name)
	removed := listItems(f, "remove-"+name)
	if f.Changed(name) && len(added) == 0 || slices.Contains(added, "") {
		return nil, input.BadFlag(name, "--%s is empty; to shorten the list, use --remove-%[1]s", name)
	}
	for _, item := range removed {
		if !slices.Contains(list, item) {
			return nil, input.BadFlag(name, "--remove-%s %q is not on the list, which has: %s",
				name, item, strings.Join(list, " "))
		}
	}
	list = slices.DeleteFunc(append([]string{}, list...), func(s string) bool { return slices.Contains(removed, s) })
	for _, item := range added {
		if !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	if len(list) == 0 && len(whenEmpty) > 0 {
		return nil, input.BadFlag(name, "--remove-%s would empty the list; keep an item, or add one with --%[1]s",
			name)
	}
	return list, nil
}

// listItems returns the values of a repeatable flag, or nil if the command does not have it.
func listItems(f *pflag.FlagSet, name string) []string {
	if !f.Changed(name) {
		return nil
	}
	return f.Lookup(name).Value.(pflag.SliceValue).GetSlice()
}
