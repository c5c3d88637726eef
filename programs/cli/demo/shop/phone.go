package shop

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/identity/oidc/phone"
)

// A prompt is a request on a customer's phone.
type prompt struct {
	phone.Request
	Customer Customer
	Scanned  string // the content of the QR code that led to it, if any
}

// Ticked reports whether the box of a claim starts ticked.
func (p *prompt) Ticked(claim string) bool { return !slices.Contains(p.Declined, claim) }

// phonePage is the data of the template "phone". One page stands for the phones of all customers.
type phonePage struct {
	Customers []Customer
	Prompt    *prompt
	Notice    string
}

// prompts returns the requests that were sent to the customers, or else the one behind a QR code.
func (s *shop) prompts(ctx context.Context, scanned string) (list []prompt, err error) {
	for _, c := range s.customers {
		if scanned == "" {
			requests, err := c.Phone.Pending(ctx)
			if err != nil {
				return nil, err
			}
			for _, r := range requests {
				list = append(list, prompt{Request: r, Customer: c})
			}
		} else if strings.HasPrefix(scanned, c.Issuer+"/") {
			r, err := c.Phone.Scan(ctx, scanned)
			if err != nil {
				return nil, err
			}
			return []prompt{{*r, c, scanned}}, nil
		}
	}
	if scanned != "" {
		return nil, errors.New("the link is not from a customer's operator")
	}
	return list, nil
}

// showPhone shows the newest request, or a screen that waits for one.
func (s *shop) showPhone(w http.ResponseWriter, r *http.Request, notice string) {
	page := phonePage{Customers: s.customers, Notice: notice}
	if list, err := s.prompts(r.Context(), r.URL.Query().Get("scanned")); err != nil {
		page.Notice = err.Error()
	} else if len(list) > 0 {
		newest := slices.MaxFunc(list, func(a, b prompt) int { return int(a.CreatedAt - b.CreatedAt) })
		page.Prompt = &newest
	}
	s.render(w, http.StatusOK, "phone", page)
}

func (s *shop) answer(w http.ResponseWriter, r *http.Request) {
	notice, err := s.decide(r)
	if err != nil {
		notice = err.Error()
	}
	s.showPhone(w, r, notice)
}

// decide signs the answer in a form with the customer's card, and returns what the phone should say.
func (s *shop) decide(r *http.Request) (string, error) {
	list, err := s.prompts(r.Context(), r.PostFormValue("scanned"))
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(list, func(p prompt) bool { return p.ID == r.PostFormValue("request") })
	if i < 0 {
		return "The request is no longer waiting.", nil
	}
	p := list[i]
	if r.PostFormValue("deny") != "" {
		return "Denied.", p.Customer.Phone.Deny(r.Context(), &p.Request)
	}
	declined := slices.DeleteFunc(slices.Clone(p.Approval.Claims), func(c string) bool {
		return slices.Contains(r.PostForm["claim"], c)
	})
	return "Approved.", p.Customer.Phone.Approve(r.Context(), &p.Request,
		phone.Choice{Code: r.PostFormValue("code"), Declined: declined, TurnedOn: r.PostForm["claim"]})
}
