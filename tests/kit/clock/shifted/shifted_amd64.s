#include "textflag.h"

GLOBL offsetAddress<>(SB), NOPTR, $8
GLOBL kernelClock<>(SB), NOPTR, $8

// shiftedClock is clock_gettime in C's calling convention: DI is the clock, and SI points to the result.
TEXT shiftedClock<>(SB), NOSPLIT|NOFRAME, $0
	MOVQ	kernelClock<>(SB), AX
	TESTL	DI, DI // CLOCK_REALTIME is 0
	JEQ	wall
	JMP	AX
wall:
	PUSHQ	SI // also aligns the stack for the call
	CALL	AX
	POPQ	SI
	MOVQ	offsetAddress<>(SB), DX
	MOVQ	(DX), DX
	ADDQ	DX, (SI)
	RET

TEXT ·redirectClock(SB), NOSPLIT, $0-8
	MOVQ	offset+0(FP), AX
	MOVQ	AX, offsetAddress<>(SB)
	MOVQ	runtime·vdsoClockgettimeSym(SB), AX
	MOVQ	AX, kernelClock<>(SB)
	LEAQ	shiftedClock<>(SB), AX
	MOVQ	AX, runtime·vdsoClockgettimeSym(SB)
	RET
