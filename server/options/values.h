/*
 * values.h - from the text of each flag to its value.
 */
#ifndef PAWL_VALUES_H
#define PAWL_VALUES_H

#include "server/options/options.h"

/*
 * Sets the parsed and checked fields of struct options. All flags must have a
 * value or their default. Returns false after reporting an error.
 */
bool values_parse(struct options *o);

#endif
