package contract

import (
	"bufio"
	"bytes"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

// callFlags are the flags of "quorate contract call".
type callFlags struct {
	signer, business, signed, lines, out, submitter string
	cosigners                                       []string
	work                                            uint64
	expires                                         time.Duration
	dryRun                                          bool
}

func newCall() *cobra.Command {
	var f callFlags
	cmd := &cobra.Command{
		Use:   "call --signer KEY [--business ID] CONTRACT COMMAND [ARGUMENT=VALUE...]",
		Short: "Call a command of a contract",
		Long: `Call a command under an organisation's service key, wait until the call is final, and print its
result. The exit code is 1 if a call is refused.

If other parties must sign, write the call to a file with --out, have each of them run "quorate sign", and
submit the file with --signed.

With --file, each line of a JSON Lines file is a call, and one result is printed for each. A line has the fields
"contract", "command", "business" and "arguments", or just "call_file" with the text of a signed call file.`,
		Example: `  quorate contract call parking book --business B-17 --signer service.key bay=12 hours=2
  quorate contract call parking book bay=12 --submitter op-one --out booking.call
  quorate contract call --signer service.key --signed booking.call
  quorate contract call --signer service.key --file calls.jsonl`,
		Args: func(cmd *cobra.Command, args []string) error {
			if f.signed != "" || f.lines != "" {
				return cobra.NoArgs(cmd, args)
			}
			return cobra.MinimumNArgs(2)(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.signer, "signer", "", "the service key that submits and pays")
	flags.StringVar(&f.business, "business", "", "the id of the order or case that the call belongs to")
	flags.StringArrayVar(&f.cosigners, "cosigner", nil, "a key that adds a detached signature (repeatable)")
	flags.Uint64Var(&f.work, "work", 0,
		"the work limit of each call (default: the maximum, or with --file what dry runs show)")
	flags.BoolVar(&f.dryRun, "dry-run", false, "run the call at one node and record nothing")
	flags.StringVar(&f.out, "out", "", "write the call to this file for others to sign, and do not submit it")
	flags.StringVar(&f.submitter, "submitter", "", "with --out, the organisation that will submit the call")
	flags.DurationVar(&f.expires, "valid", 7*24*time.Hour, "with --out, how long the call stays valid")
	flags.StringVar(&f.signed, "signed", "", "submit the call in this file, with its signatures")
	flags.StringVar(&f.lines, "file", "", "submit the calls in this JSON Lines file; - is standard input")
	return streaming(cmd, f.run)
}

func (f *callFlags) check() error {
	switch {
	case f.lines != "" && (f.signed != "" || f.out != "" || f.business != "" || f.dryRun || len(f.cosigners) > 0):
		return errors.New("--file cannot be combined with --signed, --out, --business, --cosigner or --dry-run")
	case f.signed != "" && (f.out != "" || f.business != ""):
		return errors.New("--signed cannot be combined with --out or --business")
	case (f.out == "") != (f.submitter == ""), f.out != "" && f.dryRun:
		return errors.New("--out and --submitter go together, and not with --dry-run")
	case f.work != 0 && (f.work < ledger.MinCallWork || f.work > contract.MaxCallWork):
		return fmt.Errorf("--work must be %d to %d", ledger.MinCallWork, contract.MaxCallWork)
	case f.out == "" && f.signer == "":
		return errors.New("--signer is required")
	}
	return nil
}

func (f *callFlags) run(s *session, args []string) (err error) {
	if err := f.check(); err != nil {
		return input.Usage(err)
	}
	caller := &client.Caller{Client: s.client, Work: f.work}
	if f.out == "" {
		if caller.Signer, _, err = input.ReadSigner(f.signer); err != nil {
			return err
		}
	}
	if f.lines != "" {
		return s.callMany(caller, f.lines)
	}
	call, err := f.call(s, args)
	if err != nil {
		return err
	}
	cosigners, err := signing.OpenKeys(f.cosigners)
	if err != nil {
		return err
	}
	if f.out != "" {
		return f.write(s, call, cosigners)
	}
	send := caller.Call
	if f.dryRun {
		send = caller.Try
	}
	result, err := send(s.cmd.Context(), call, cosigners...)
	if result == nil {
		return err
	}
	if err != nil && !cli.WantsJSON(s.cmd) {
		return err
	}
	// With --json, a call that has failed still prints its result.
	return errors.Join(s.printResult(0, result), err)
}

// call returns the call that the command line describes.
func (f *callFlags) call(s *session, args []string) (*ledger.Call, error) {
	if f.signed != "" {
		file, err := signing.ReadCallFile(f.signed)
		if err != nil {
			return nil, err
		}
		return &file.Call, nil
	}
	command, err := s.function(args[0], args[1], (*contract.Declaration).Command)
	if err != nil {
		return nil, err
	}
	arguments, err := parseWords(args[2:], command.Arguments)
	if err != nil {
		return nil, err
	}
	return client.NewCall(args[0], args[1], f.business, arguments)
}

// write writes a new call file.
func (f *callFlags) write(s *session, call *ledger.Call, keys []crypto.Signer) error {
	call.Signed = client.NewTerms(f.submitter, time.Now().Add(f.expires))
	if err := call.Check(); err != nil {
		return input.Usage(err)
	}
	channel, err := s.client.Channel(s.cmd.Context())
	if err != nil {
		return err
	}
	shown, err := signing.WriteCallFile(f.out, &ledger.CallFile{Channel: channel, Call: *call}, keys)
	if err != nil {
		return err
	}
	return s.emit(shown)
}

// printResult prints the result of a call. line is its line in a JSON Lines file, or 0.
func (s *session) printResult(line int, r *client.CallResult) error {
	shown := struct {
		Line     int             `json:"line,omitempty"`
		Code     reason.Code     `json:"code"`
		Reason   string          `json:"reason"`
		Message  string          `json:"message,omitempty"`
		LogIndex uint64          `json:"log_index,omitempty"`
		Result   json.RawMessage `json:"result"`
		Work     uint64          `json:"work"`
	}{line, r.Code, r.Code.String(), r.Message, r.LogIndex, toJSON(r.Result), r.Work}
	prefix := ""
	if line > 0 {
		prefix = fmt.Sprintf("line %d: ", line)
	}
	switch {
	case r.Code != reason.Accepted:
		return s.emit(cli.Summarise(shown, "%s%v", prefix, r.Err()))
	case r.LogIndex == 0:
		return s.emit(cli.Summarise(shown, "would be accepted, using %d units of work: %s", r.Work, shown.Result))
	}
	return s.emit(cli.Summarise(shown, "%saccepted in entry %d, using %d units of work: %s",
		prefix, r.LogIndex, r.Work, shown.Result))
}

// maxLine is the size limit of a line in a file of calls, in bytes.
const maxLine = 256 << 10

// callLine is one line of a file of calls.
type callLine struct {
	Contract  string          `json:"contract"`
	Command   string          `json:"command"`
	Business  string          `json:"business"`
	Arguments json.RawMessage `json:"arguments"`
	CallFile  string          `json:"call_file"`
}

// callMany submits the calls of a JSON Lines file. It reads the whole file first, and submits nothing if a line is not
// a well-formed call, so that the corrected file can be submitted again.
func (s *session) callMany(caller *client.Caller, path string) error {
	calls, lines, err := s.readCalls(path)
	if err != nil {
		return err
	}
	refused := 0
	for done := 0; done < len(calls); {
		results, err := caller.CallMany(s.cmd.Context(), calls[done:min(done+ledger.MaxOperations, len(calls))])
		for _, r := range results {
			if r.Code != reason.Accepted {
				refused++
			}
			if err := s.printResult(lines[done], &r); err != nil {
				return err
			}
			done++
		}
		if err != nil {
			return fmt.Errorf("no result from line %d on; check the contract's history before you repeat those calls: %w", lines[done], err)
		}
	}
	fmt.Fprintf(s.cmd.ErrOrStderr(), "%d accepted, %d refused\n", len(calls)-refused, refused)
	if refused > 0 {
		return cli.Exit(cli.ExitNo)
	}
	return nil
}

// readCalls returns the calls of a file and their line numbers.
func (s *session) readCalls(path string) (calls []*ledger.Call, lines []int, _ error) {
	in := s.cmd.InOrStdin()
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, nil, input.Usage(err)
		}
		defer file.Close()
		in = file
	}
	commands := map[[2]string]*contract.Function{}
	scanner := bufio.NewScanner(in)
	scanner.Buffer(nil, maxLine)
	line := 1
	for ; scanner.Scan(); line++ {
		if len(bytes.TrimSpace(scanner.Bytes())) == 0 {
			continue
		}
		call, err := s.parseCall(scanner.Bytes(), commands)
		if err != nil {
			return nil, nil, fmt.Errorf("nothing was submitted: line %d: %w", line, err)
		}
		calls = append(calls, call)
		lines = append(lines, line)
	}
	if err := scanner.Err(); err != nil {
		return nil, nil, input.Usage(fmt.Errorf("nothing was submitted: line %d: %w", line, err))
	}
	return calls, lines, nil
}

// parseCall parses one line. commands caches declarations by contract and command.
func (s *session) parseCall(text []byte, commands map[[2]string]*contract.Function) (*ledger.Call, error) {
	var l callLine
	if err := input.StrictJSON(text, &l); err != nil {
		return nil, input.Usage(err)
	}
	switch {
	case l.CallFile != "" && l.Contract+l.Command+l.Business+string(l.Arguments) == "":
		file, err := ledger.ParseCallFile([]byte(l.CallFile))
		if err != nil {
			return nil, err
		}
		return &file.Call, nil
	case l.CallFile != "" || l.Contract == "" || l.Command == "":
		return nil, input.Usage(errors.New("a line has either a contract and a command, or only call_file"))
	}
	name := [2]string{l.Contract, l.Command}
	if commands[name] == nil {
		command, err := s.function(l.Contract, l.Command, (*contract.Declaration).Command)
		if err != nil {
			return nil, err
		}
		commands[name] = command
	}
	arguments, err := contract.FieldsFromJSON(l.Arguments, commands[name].Arguments)
	if err != nil {
		return nil, reason.New(reason.BadArguments, "%v", err)
	}
	return client.NewCall(l.Contract, l.Command, l.Business, arguments)
}
