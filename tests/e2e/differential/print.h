/*
 * print.h - any protobuf message as one line of text.
 */
#ifndef E2E_PRINT_H
#define E2E_PRINT_H

#include <protobuf-c/protobuf-c.h>

/*
 * Print the message without a newline, and without fields that have their
 * default.
 */
void print_message(const ProtobufCMessage *m);

#endif
