package main

import (
	"bufio"
	"errors"
	"net"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"time"
)

// uncachedInTurn is the minimum number of uncached answers per turn, if there are enough certificates.
const uncachedInTurn = 1000

// uncached asks the responder about each certificate once, in turns with a bare server that signs.
func (b *ocspBench) uncached() (_ methodFigures, err error) {
	bare, err := b.startBare(b.key)
	if err != nil {
		return methodFigures{}, err
	}
	defer bare.Close()
	if b.profileFile != "" {
		f, errCreate := os.Create(b.profileFile)
		if errCreate != nil {
			return methodFigures{}, errCreate
		}
		defer func() { err = errors.Join(err, f.Close()) }()
		if err := pprof.StartCPUProfile(f); err != nil {
			return methodFigures{}, err
		}
		defer pprof.StopCPUProfile()
	}
	turns := make([][2]loaded, max(1, min(b.turns, len(b.requests)/uncachedInTurn)))
	for turn := range turns {
		some := b.requests[turn*len(b.requests)/len(turns) : (turn+1)*len(b.requests)/len(turns)]
		for side, host := range b.hosts {
			runtime.GC() // Do not charge this side for the other side's garbage.
			if turns[turn][side], err = b.askOnce(host, some); err != nil {
				return methodFigures{}, err
			}
		}
		if _, _, err := b.answer(http.MethodGet, some[0]); err != nil {
			return methodFigures{}, err
		}
		b.logTurn("uncached", turn+1, turns[turn])
	}
	return summarise(turns), nil
}

// askOnce sends each OCSP request to a host once, spread over the connections.
func (b *ocspBench) askOnce(host string, requests [][]byte) (loaded, error) {
	begin, cpu := time.Now(), processorTime()
	err := inParallel(b.connections, b.connections, func(first int) error {
		conn, err := net.Dial("tcp", host)
		if err != nil {
			return err
		}
		defer conn.Close()
		var out []byte
		in := bufio.NewReader(conn)
		for i := first; i < len(requests); i += b.connections {
			out = appendRequest(out[:0], http.MethodGet, host, requests[i])
			if _, err := conn.Write(out); err != nil {
				return err
			}
			if err := readAnswer(in); err != nil {
				return err
			}
		}
		return nil
	})
	return loaded{len(requests), time.Since(begin), processorTime() - cpu}, errors.Join(err, b.ctx.Err())
}
