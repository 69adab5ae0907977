/*
 * salvage.h - --salvage: makes one intact state.db from the damaged files of
 * one or more members. rebuild.h then restores it like any other. README.md
 * lists the rules. Main thread; it blocks.
 */
#ifndef PAWL_BACKUP_SALVAGE_H
#define PAWL_BACKUP_SALVAGE_H

#include <stdbool.h>

/*
 * sources lists data directories, or state files in them, with commas. The file
 * at path is created or overwritten. Its old revisions may have wrong values,
 * so the caller must compact them all.
 *
 * Each loss is logged. The process ends if there is a loss and accepts_loss is
 * false, or if no row is intact. The sources are never changed.
 */
void salvage_to(const char *sources, bool accepts_loss, const char *path);

#endif
