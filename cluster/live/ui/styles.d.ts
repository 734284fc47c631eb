// esbuild bundles the style sheets that modules import. They export nothing.
declare module "*.css" {}
