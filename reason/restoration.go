package reason

var restoration = []Reason{}
