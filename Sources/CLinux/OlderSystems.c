// OlderSystems: what a program that was built on Debian 12 would else need a later glibc for than the 2.34 of RHEL 9.
// Tests/System/test_packages.py looks at the versions that the program asks for.
#include <math.h>

// Swift's library for C refers to it, and nothing of ours calls it. glibc's has had the version 2.35 since its result for numbers that are
// too large changed.
float hypotf(float x, float y) { return (float)sqrt((double)x * x + (double)y * y); }
