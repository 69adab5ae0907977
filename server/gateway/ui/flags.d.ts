// flags.d.ts - the exports of flags.js, which ui.c generates for each request.

/** The member runs with --ui-write. */
export const mayWrite: boolean;
/** The name in the browser's certificate if it identifies users, or ''. There may be no such user. */
export const certificateUser: string;
/** The client URLs of all members. */
export const clientUrls: string[];
