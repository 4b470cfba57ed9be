#include "bugs.h"

#include <string.h>

#include "env.h"

#define BUG_NAME(name) #name,
static const char *const names[] = {"", BUG_LIST(BUG_NAME)};

Bug active_bug;
bool trace_bug;

bool bug_taken(void)
{
    if (trace_bug)
        log_line("faulty branch: %s", names[active_bug]);
    return true;
}

Bug bug_by_name(const char *name)
{
    for (Bug bug = NO_BUG + 1; bug < BUG_END; bug++)
        if (strcmp(names[bug], name) == 0)
            return bug;
    return NO_BUG;
}
