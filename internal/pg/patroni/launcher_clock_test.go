//go:build integration || full

package patroni

import "testing"

// clockStepScript simulates a server whose start time was recorded before a clock step.
const clockStepScript = `
import subprocess, time
from patroni.postgresql import postmaster
data = sys.argv[1]
# A server is nobody's child here: the shell that starts it ends.
pid = int(subprocess.check_output(['sh', '-c', 'cd "$0" && cp /bin/sleep postgres && { ./postgres 60 >/dev/null & echo $!; }', data]))
while open('/proc/%d/comm' % pid).read() != 'postgres\n':
    time.sleep(0.01)
def known(when, directory=data):
    with open(data + '/postmaster.pid', 'w') as f:
        f.write('%d\n%s\n%d\n' % (pid, directory, time.time() - 3600))
    args = [] if len(launcher.inspect.signature(postmaster.PostmasterProcess.from_pidfile).parameters) < 2 else ['postgres']
    print(when, postmaster.PostmasterProcess.from_pidfile(*args, data) is not None)
known('as it came:')
launcher.tolerate_clock_steps()
known('replaced:')
known('of another directory:', '/')
launcher.os.kill(pid, 9)
`

func TestLauncherToleratesClockSteps(t *testing.T) {
	runLauncherScript(t, clockStepScript, "\nreplaced: True\nof another directory: False\n")
}

// steppedRetryScript steps the clock by a day during a request to etcd that needs a second attempt, and then back before a pause.
const steppedRetryScript = `
import time
launcher.patroni_attributes()
from patroni import __main__, utils
def attempt(when):
    before = time.time
    def request():
        if time.time is before:
            time.time = lambda: before() + 86400
            raise OSError()
        return 'answered'
    try:
        print(when, utils.Retry(deadline=3600, max_tries=-1, retry_exceptions=OSError)(request))
    except utils.RetryFailedError:
        print(when, 'timed out')
attempt('as it came:')
launcher.apply_patch(launcher.Patch('pgha_clock.install'))
attempt('replaced:')
class Patroni(__main__.Patroni):
    class dcs:
        loop_wait = 600
    class ha:
        watch = staticmethod(lambda seconds: print('oversleeps:', seconds > 600))
    def __init__(self):
        self.next_run = __main__.time.time()
daemon = Patroni()
time.time = lambda: 0
daemon.schedule_next_run()
`

func TestLauncherIgnoresClockStepsInTimeouts(t *testing.T) {
	runLauncherScript(t, steppedRetryScript, "\nas it came: timed out\n", "\nreplaced: answered\noversleeps: False\n")
}
