package main

import (
	"io"
	"strings"
	"testing"

	"pgha/tests/kit/testbed"
)

const events = `{"Action":"start","Package":"p"}
{"Action":"run","Package":"p","Test":"TestGood"}
{"Action":"output","Package":"p","Test":"TestGood","Output":"    a_test.go:1: fine\n"}
{"Action":"output","Package":"p","Test":"TestGood","Output":"` + testbed.EtcdCrashNotice + ` n2\n"}
{"Action":"pass","Package":"p","Test":"TestGood","Elapsed":1.5}
{"Action":"output","Package":"p","Test":"TestBad/part","Output":"    a_test.go:2: the cause\n"}
{"Action":"output","Package":"p","Test":"TestBad/part","Output":"        line 2\n"}
{"Action":"output","Package":"p","Test":"TestBad/part","Output":"        line 3\n"}
{"Action":"output","Package":"p","Test":"TestBad/part","Output":"        line 4\n"}
{"Action":"output","Package":"p","Test":"TestBad/part","Output":"        line 5\n"}
{"Action":"fail","Package":"p","Test":"TestBad/part","Elapsed":3}
{"Action":"fail","Package":"p","Test":"TestBad","Elapsed":4}
{"Action":"output","Package":"p","Output":"CPU time of the package: 2500000us\n"}
{"Action":"fail","Package":"p","Elapsed":6}
{"Action":"output","Package":"q","Test":"TestHangs","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"q","Elapsed":60}
{"Action":"build-output","ImportPath":"r","Output":"r.go:1: undefined: x\n"}
{"Action":"fail","Package":"r","Elapsed":0,"FailedBuild":"r"}
not an event
`

func TestReport(t *testing.T) {
	var out, log strings.Builder
	r := newReport(&out, &log)
	if err := r.readEvents(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	if failed := printSummary(&out, []*report{r}, "idle"); failed != 3 {
		t.Errorf("%d failures, want one test and two packages", failed)
	}
	live, end, found := strings.Cut(out.String(), "Slowest tests:")
	if !found {
		t.Fatalf("no summary: %s", out.String())
	}
	for _, want := range []string{"pass  p TestGood 1.5 s", "the cause", "FAIL  p  6.0 s",
		"panic: test timed out", "undefined: x", "not an event", "2.5 s     6.0 s  p\n  unknown    60.0 s  q"} {
		if !strings.Contains(live, want) {
			t.Errorf("%q is not in %s", want, live)
		}
	}
	for _, want := range []string{"3.0 s  p TestBad/part", "etcd crash: 1\n  p TestGood\n",
		"p TestBad/part\n    a_test.go:2: the cause", "line 4", "q \npanic: test timed out"} {
		if !strings.Contains(end, want) {
			t.Errorf("%q is not in the summary %s", want, end)
		}
	}
	for _, unwanted := range []string{"4.0 s", "fine"} {
		if strings.Contains(end, unwanted) {
			t.Errorf("%q is in the summary %s", unwanted, end)
		}
	}
	if !strings.Contains(log.String(), "fine") {
		t.Error("the log lacks what a good test has said")
	}
}

func TestAbridge(t *testing.T) {
	text := abridge("    a_test.go:1: the end of a log:\n" + strings.Repeat("old\n", 50) + strings.Repeat("last\n", messageTailLines))
	if strings.Count(text, "last") != messageTailLines || strings.Count(text, "old") != messageHeadLines-1 ||
		!strings.Contains(text, "the end of") {
		t.Errorf("a long message: %s", text)
	}
	text = abridge(strings.Repeat("    a_test.go:1: again\n", 100))
	if n := strings.Count(text, "again"); n != maxMessages || !strings.HasSuffix(text, "…\n") {
		t.Errorf("%d messages: %s", n, text)
	}
}

func TestCPUIdleShare(t *testing.T) {
	if got := (cpuSeconds{idle: 30, total: 200}).idleSince(cpuSeconds{idle: 5, total: 100}); got != "processors idle for 25 % of it" {
		t.Error(got)
	}
	if now := readCPUSeconds(); now.total == 0 || now.idle > now.total {
		t.Errorf("read %+v", now)
	}
}

func TestPackageWithoutTestRunFails(t *testing.T) {
	const events = `{"Action":"output","Package":"p","Output":"ok  p\n"}
{"Action":"pass","Package":"p"}
`
	var out strings.Builder
	r := newReport(&out, io.Discard)
	if err := r.readEvents(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	if failed := printSummary(&out, []*report{r}, "idle"); failed != 1 || !strings.Contains(out.String(), "started no test") {
		t.Errorf("%d failures: %s", failed, &out)
	}
}
