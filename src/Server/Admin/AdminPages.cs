using System.Collections.Frozen;
using System.Security.Cryptography;
using Microsoft.AspNetCore.StaticFiles;

namespace GrainKeeper.Silo.Admin;

/// <summary>
/// Serves the files of <c>src/Server/Admin/Pages</c>, which are embedded in the program. An <c>index.html</c> is served at the path of its
/// folder, every other file at its own path.
/// </summary>
internal sealed class AdminPages : IAdminRoutes
{
    private const string Prefix = "pages/";
    private const string Index = "index.html";

    /// <summary>
    /// Forbids external resources and inline scripts, so that data which users have written to nodes does no harm even if it gets into a
    /// page unescaped.
    /// </summary>
    private const string ContentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
        + "require-trusted-types-for 'script'; trusted-types 'none'";

    private static readonly FrozenDictionary<string, string> Names = typeof(AdminPages).Assembly.GetManifestResourceNames()
        .Where(n => n.StartsWith(Prefix, StringComparison.Ordinal))
        .ToFrozenDictionary(PathOf, n => n, StringComparer.Ordinal);

    private readonly FileExtensionContentTypeProvider _types = new();

    public void Map(IEndpointRouteBuilder routes)
    {
        foreach (var (path, name) in Names)
        {
            routes.MapMethods(path, AdminResponse.ProbeMethods, context => SendAsync(context, name));
        }
    }

    private static string PathOf(string name)
    {
        var path = "/" + name[Prefix.Length..].Replace('\\', '/');
        return path.EndsWith("/" + Index, StringComparison.Ordinal) ? path[..^Index.Length] : path;
    }

    private Task SendAsync(HttpContext context, string name)
    {
        if (name.EndsWith("/" + Index, StringComparison.Ordinal) && !context.Request.Path.Value!.EndsWith('/'))
        {
            // Redirects to the path with a slash, because the links in a page are relative to its folder.
            context.Response.Redirect(context.Request.PathBase.Add(context.Request.Path).ToUriComponent() + "/" + context.Request.QueryString);
            return Task.CompletedTask;
        }

        using var stream = typeof(AdminPages).Assembly.GetManifestResourceStream(name)!;
        var content = new byte[stream.Length];
        stream.ReadExactly(content);
        var tag = $"\"{Convert.ToHexStringLower(SHA256.HashData(content).AsSpan(0, 8))}\"";
        var headers = context.Response.Headers;
        headers.ETag = tag;
        headers.CacheControl = "no-cache";
        headers.ContentSecurityPolicy = ContentPolicy;
        headers["Referrer-Policy"] = "no-referrer";
        headers["Cross-Origin-Opener-Policy"] = "same-origin";
        if (context.Request.Headers.IfNoneMatch == tag)
        {
            context.Response.StatusCode = StatusCodes.Status304NotModified;
            return Task.CompletedTask;
        }

        context.Response.ContentType = _types.TryGetContentType(name, out var type) ? type.StartsWith("text/", StringComparison.Ordinal) ? type + "; charset=utf-8" : type : "application/octet-stream";
        return AdminResponse.SendAsync(context, content);
    }
}
