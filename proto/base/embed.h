/*
 * embed.h - embeds a file of the source tree in the program.
 */
#ifndef PAWL_EMBED_H
#define PAWL_EMBED_H

/*
 * Defines SYMBOL_begin and SYMBOL_end; the text does not end with '\0'. The
 * assembler includes the file, from the root of the sources, so the object
 * needs a line in scripts/rules.mk. The symbols are global, since link-time
 * optimisation may put their users in other objects.
 */
#define EMBED_FILE(symbol, path)                                               \
    __asm__(".pushsection .rodata\n.globl " #symbol "_begin, " #symbol         \
            "_end\n" #symbol "_begin: .incbin \"" path "\"\n" #symbol          \
            "_end: .popsection\n");                                            \
    extern const char symbol##_begin[], symbol##_end[]

#endif
