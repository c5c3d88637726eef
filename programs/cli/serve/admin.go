package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/accounts"
)

func newAdmin() *cobra.Command {
	list := admincmd.List(&cobra.Command{Use: "list", Short: "List the admins", Example: "  quorate serve admin list"},
		accounts.Path+"list", new(admin.PageRequest), []string{"NAME", "ROLES", "EXPIRES"},
		func(a admin.Admin) []any { return []any{a.Name, joinRoles(a.Roles), a.Expires.Format(time.RFC3339)} })
	show := admincmd.Call(&cobra.Command{
		Use:     "show",
		Short:   "Show your own name, roles and expiry",
		Example: "  quorate serve admin show",
	},
		accounts.Path+"show", nil, nil, printAdmin)
	return cli.Noun("admin", "The service's admins, their roles and their tokens",
		newAdminAdd(), list, show, newAdminUpdate(), newAdminRotate(), newAdminRemove(), newAdminRecover())
}

func joinRoles(roles []admin.Role) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(roles), "[]"), " ", ",")
}

func printAdmin(w io.Writer, a admin.Admin) error {
	cli.PrintLine(w, "%s has the roles %s until %s.", a.Name, joinRoles(a.Roles), a.Expires.Format(time.RFC3339))
	return nil
}

// changeFlags adds --role and --days. The result returns the change for an admin who has some roles so far.
func changeFlags(cmd *cobra.Command, days int) func(name string, current ...string) (accounts.Change, error) {
	cmd.Flags().StringSlice("role", nil, "one of "+joinRoles(admin.Roles())+"; may be repeated")
	cmd.Flags().IntVar(&days, "days", days,
		fmt.Sprint("days from now until the token expires; at most ", accounts.MaxDays))
	return func(name string, current ...string) (accounts.Change, error) {
		c := accounts.Change{Name: name, Days: days}
		roles, err := cli.ChangeList(cmd.Flags(), "role", nil, current...)
		if err != nil {
			return c, err
		}
		for _, role := range roles {
			c.Roles = append(c.Roles, admin.Role(role))
		}
		return c, nil
	}
}

// createAdminFile writes the result of obtain to a new file. It creates the file first, because a token cannot be
// obtained twice.
func createAdminFile(path string, obtain func() (admin.File, error)) error {
	if err := cli.Needs(map[string]string{"out": path}); err != nil {
		return err
	}
	if err := input.RemoveEmpty(path); err != nil {
		return err
	}
	if err := input.WritePrivate(path, nil); err != nil {
		return err
	}
	file, err := obtain()
	if err != nil {
		_ = os.Remove(path) // It is empty.
		return err
	}
	return file.Write(path)
}

// fetchToken calls a route that returns a token. The new admin file reaches the service in the same way as the
// caller's.
func fetchToken(ctx context.Context, api *admin.Client, route string, in any, a *admin.Admin) (admin.File, error) {
	var credential accounts.Credential
	if err := api.Call(ctx, http.MethodPost, accounts.Path+route, in, &credential); err != nil {
		return admin.File{}, err
	}
	*a = credential.Admin
	file := api.File()
	file.Token = credential.Token
	return file, nil
}

func newAdminAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add NAME --role ROLE... --out FILE",
		Short: "Add an admin and write their admin file",
		Long: `Add an admin, and write their secret admin file for --service. You can grant only roles that you have
yourself. See docs/guides/operator/admins.md.`,
		Example: "  quorate serve admin add alice --role ca,audit --out alice.json",
		Args:    cobra.ExactArgs(1),
	}
	change := changeFlags(cmd, accounts.DefaultDays)
	out := cmd.Flags().String("out", "", "admin file to create")
	return cli.AdminCommand(cmd,
		func(ctx context.Context, api *admin.Client, args []string) (a admin.Admin, err error) {
			in, err := change(args[0])
			if err != nil {
				return a, err
			}
			err = createAdminFile(*out, func() (admin.File, error) { return fetchToken(ctx, api, "add", in, &a) })
			return a, err
		}, printAdmin)
}

func newAdminUpdate() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "update NAME [--role ROLE]... [--remove-role ROLE]... [--days N]",
		Short:   "Change an admin's roles, or set when their token expires",
		Long:    "Change an admin's roles, or set when their token expires.\n\n" + cli.ListHelp,
		Example: "  quorate serve admin update alice --days 365",
		Args:    cobra.ExactArgs(1),
	}
	change := changeFlags(cmd, 0)
	cli.RemoveFlags(cmd, "role")
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (admin.Admin, error) {
		var current []string
		for a, err := range admin.Items[admin.Admin](ctx, api, accounts.Path+"list", new(admin.PageRequest)) {
			if err != nil {
				return a, err
			}
			if a.Name == args[0] {
				current = strings.Split(joinRoles(a.Roles), ",")
				api = api.IfUnchanged(a.Roles)
			}
		}
		in, err := change(args[0], current...)
		if err != nil {
			return admin.Admin{}, err
		}
		return admin.Post[admin.Admin](ctx, api, accounts.Path+"update", in)
	}, printAdmin)
}

func newAdminRotate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate [NAME --out FILE]",
		Short: "Replace an admin's token",
		Long: `Replace an admin's token. The old one stops working at once, and the new one expires when the old one
would have. Without arguments, the command replaces your own token in your admin file.`,
		Example: "  quorate serve admin rotate\n  quorate serve admin rotate alice --out alice.json",
		Args:    cobra.MaximumNArgs(1),
	}
	out := cmd.Flags().String("out", "", "admin file to create")
	return cli.AdminCommand(cmd,
		func(ctx context.Context, api *admin.Client, args []string) (a admin.Admin, err error) {
			obtain := func() (admin.File, error) {
				return fetchToken(ctx, api, "rotate", accounts.Ref{Name: strings.Join(args, "")}, &a)
			}
			if len(args) > 0 || *out != "" {
				err = createAdminFile(*out, obtain)
				return a, err
			}
			if err := createAdminFile(api.Path()+".new", obtain); err != nil {
				return a, err
			}
			return a, os.Rename(api.Path()+".new", api.Path())
		}, printAdmin)
}

func newAdminRemove() *cobra.Command {
	var in accounts.Ref
	return admincmd.Call(cli.Irreversible(&cobra.Command{
		Use:     "remove NAME",
		Short:   "Remove an admin",
		Example: "  quorate serve admin remove alice",
		Args:    cobra.ExactArgs(1),
	}, "This removes the admin ARGS."), accounts.Path+"remove", &in, admincmd.FirstArgument(&in.Name),
		cli.Line(func(a admin.Admin) string { return fmt.Sprintf("Removed %s.", a.Name) }))
}

func newAdminRecover() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover NAME --config FILE [--out FILE]",
		Short: "Regain access with the service's files",
		Long: `Give NAME all roles and a new token, and add that admin if necessary. Run this on the service's host
when no admin has a valid token. The service may be running. The audit trail records it.

The command puts the token into your saved contexts for NAME at this service. If there are none, it repairs the first
context whose token the service refuses. If no context has an admin file of this service, as on a new machine, the
current context of its ledger or a new context gets one. In any other case, the command needs --out.`,
		Example: "  quorate serve admin recover alice --config svc/quorate.json --out alice.json",
		Args:    cobra.ExactArgs(1),
	}
	out := cmd.Flags().String("out", "", "admin file to create, or one of this service to repair")
	return admincmd.Local(cmd, func(ctx context.Context, cfg *operator.Config, args []string) (*cli.Summary, error) {
		return recoverAdmin(ctx, cfg, args[0], *out)
	})
}

// recoverAdmin gives an admin a new token, and writes it to the contexts that need it and to out, which may be empty.
func recoverAdmin(ctx context.Context, cfg *operator.Config, name, out string) (*cli.Summary, error) {
	contexts, err := cli.SavedContexts(ctx)
	if err != nil && out == "" {
		return nil, err
	}
	paths := []string{out}
	for _, c := range contexts {
		paths = append(paths, c.Service)
	}
	admins, err := operator.AdminsOf(ctx, cfg, paths)
	if err != nil {
		return nil, err
	}
	if out == "" && len(admins) == 0 {
		return recoverIntoContext(ctx, cfg, name, contexts)
	}
	contexts = contextsToRepair(contexts, admins, name)
	if out == "" && len(contexts) == 0 {
		return nil, input.Usage(errors.New("--out is missing, and no saved context needs a token of this service"))
	}

	var file admin.File
	obtain := func() (_ admin.File, err error) {
		file, err = operator.RecoverAdmin(ctx, cfg, name, time.Now)
		return file, err
	}
	holder, ours := admins[out]
	repairsOut := ours && (holder.Name == name || isRefused(holder))
	if out == "" || repairsOut {
		_, err = obtain()
	} else {
		err = createAdminFile(out, obtain)
	}
	if err != nil {
		return nil, err
	}
	if repairsOut {
		if err := replaceToken(out, file.Token); err != nil {
			return nil, err
		}
	}
	for _, c := range contexts {
		if err := replaceToken(c.Service, file.Token); err != nil {
			return nil, fmt.Errorf("repairing the context %s: %w", c.Name, err)
		}
	}

	if out == "" {
		out = contexts[0].Service
	}
	summary := cli.Summarise(map[string]string{"name": name, "admin_file": out},
		"%s has all roles. Their admin file is %s.", name, out)
	for _, c := range contexts {
		summary.Add("The context %s has the new token.", c.Name)
	}
	return summary, nil
}

// recoverIntoContext gives an admin a new token on a machine where no context has an admin file of the service.
func recoverIntoContext(ctx context.Context, cfg *operator.Config, name string, all []cli.FolderContext) (
	*cli.Summary, error,
) {
	chosen, err := contextFor(ctx, cfg, all)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("--out is missing, and no context can be saved: %w", err))
	}
	file, err := operator.RecoverAdmin(ctx, cfg, name, time.Now)
	if err != nil {
		return nil, err
	}
	path, err := cli.SetAdminFile(ctx, chosen, file)
	if err != nil {
		return nil, fmt.Errorf("%w; run the command again with --out", err)
	}
	summary := cli.Summarise(map[string]string{"name": name, "admin_file": path},
		"%s has all roles. Their admin file is %s.", name, path)
	return summary.Add("The context %s has the new token.", chosen), nil
}

// contextFor returns the name of a context that can take the service's admin file. That is one of the same ledger
// without such a file, which is the current one or has the organisation's name. If there is none, it saves one.
func contextFor(ctx context.Context, cfg *operator.Config, all []cli.FolderContext) (string, error) {
	path, err := trustpolicy.InEffect(cfg.Path(cfg.Ledger.Policy), cfg.StatePath(trustpolicy.CopyName), time.Now())
	if err != nil {
		return "", err
	}
	own, err := input.ParsePolicyFile(path)
	if err != nil {
		return "", err
	}
	for i, c := range all {
		if c.Service != "" || i > 0 && c.Name != cfg.Organisation.Name {
			continue
		}
		if policy, err := input.ParsePolicyFile(c.Policy); err == nil && policy.Covers(own.Origin) {
			return c.Name, nil
		}
	}
	name, _, err := cli.SaveContext(ctx, cli.FolderContext{
		Name:   cfg.Organisation.Name,
		Nodes:  cfg.Ledger.Nodes,
		Policy: path,
		KeyDir: cfg.Path(installation.OfflineDir),
	})
	return name, err
}

// contextsToRepair returns the contexts of the named admin, or else the first one whose token the service refuses.
// admins is the result of operator.AdminsOf.
func contextsToRepair(all []cli.FolderContext, admins map[string]admin.Admin, name string) []cli.FolderContext {
	var own, refused []cli.FolderContext
	for _, c := range all {
		holder, ours := admins[c.Service]
		switch {
		case ours && holder.Name == name:
			own = append(own, c)
		case ours && isRefused(holder):
			refused = append(refused, c)
		}
	}
	if len(own) == 0 && len(refused) > 0 {
		return refused[:1]
	}
	return own
}

// isRefused reports whether an admin's token has expired. That includes the zero admin of an unknown token.
func isRefused(a admin.Admin) bool { return !time.Now().Before(a.Expires) }

// replaceToken changes only the token of an admin file, whose URL may be that of a tunnel.
func replaceToken(path, token string) error {
	file, err := admin.ReadFile(path)
	if err != nil {
		return err
	}
	file.Token = token
	return file.Write(path)
}
