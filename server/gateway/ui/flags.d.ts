// flags.d.ts - the exports of flags.js, which ui.c generates for each request.

/** The member runs with --ui-write. */
export const mayWrite: boolean;
/** The user that the browser's certificate names, or ''. */
export const certificateUser: string;
/** The client URLs that the Content-Security-Policy lists. */
export const clientUrls: string[];
