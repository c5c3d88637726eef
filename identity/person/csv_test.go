package person_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/person"
)

func TestCSVFromSpreadsheet(t *testing.T) {
	const header = "\ufeff\"phone\",no_card,name,age_over_18,birthdate\r\n"
	for lines, refusal := range map[string]string{
		"+8613800000001,TRUE,True,FALSE,1990-05-01\r\n":                "",
		"+8613800000001,TRUE,\xd5\xc5\xc8\xfd,,\r\n":                   "not UTF-8",
		"+8613800000001,TRUE,Li,,5/1/1990\r\n":                         "birthdate",
		"+8613800000001,TRUE,\"Li,,\r\n+8613800000002,TRUE,Wang,,\r\n": "no line up to 3",
	} {
		reader, err := person.NewCSVReader(strings.NewReader(header + lines))
		if err != nil {
			t.Fatal(err)
		}
		switch row, err := reader.Read(); {
		case err != nil:
			t.Errorf("%q: %v", lines, err)
		case refusal == "" &&
			(row.Err != nil || !row.NoCard || row.Claims["age_over_18"] != false || row.Claims["name"] != "True"):
			t.Errorf("%q gave %+v", lines, row)
		case refusal != "" && (row.Err == nil || !strings.Contains(row.Err.Error(), refusal)):
			t.Errorf("%q gave the error %v, want %q", lines, row.Err, refusal)
		}
	}
}
