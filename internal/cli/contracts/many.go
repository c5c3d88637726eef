package contracts

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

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
	scanner, line := bufio.NewScanner(in), 1
	for scanner.Buffer(nil, maxLine); scanner.Scan(); line++ {
		if len(bytes.TrimSpace(scanner.Bytes())) == 0 {
			continue
		}
		call, err := s.parseCall(scanner.Bytes(), commands)
		if err != nil {
			return nil, nil, fmt.Errorf("nothing was submitted: line %d: %w", line, err)
		}
		calls, lines = append(calls, call), append(lines, line)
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
