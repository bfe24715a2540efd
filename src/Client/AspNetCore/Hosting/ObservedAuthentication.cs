using System.Security.Claims;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// Notes that an endpoint's work has called <c>Forbid</c> or <c>Challenge</c>. The handler of cookies answers both
/// with the status 302, which otherwise means success.
/// </summary>
/// <param name="own">The program's service.</param>
internal sealed class ObservedAuthentication(IAuthenticationService own) : IAuthenticationService
{
    /// <summary>Returns the service itself if a wrapper would hide its further interfaces.</summary>
    public static object Wrap(object own) =>
        own.GetType().GetInterfaces().Length == 1 ? new ObservedAuthentication((IAuthenticationService)own) : own;

    /// <summary>Whether a request cannot call them unseen.</summary>
    public static bool Sees(HttpContext http) =>
        http.RequestServices.GetService<IAuthenticationService>() is null or ObservedAuthentication;

    public Task<AuthenticateResult> AuthenticateAsync(HttpContext context, string? scheme) =>
        own.AuthenticateAsync(context, scheme);

    public Task ChallengeAsync(HttpContext context, string? scheme, AuthenticationProperties? properties)
    {
        context.Features.Get<EndpointBranch>()?.Denial = EndpointDenial.Challenge;
        return own.ChallengeAsync(context, scheme, properties);
    }

    public Task ForbidAsync(HttpContext context, string? scheme, AuthenticationProperties? properties)
    {
        context.Features.Get<EndpointBranch>()?.Denial = EndpointDenial.Forbid;
        return own.ForbidAsync(context, scheme, properties);
    }

    public Task SignInAsync(
        HttpContext context, string? scheme, ClaimsPrincipal principal, AuthenticationProperties? properties) =>
        own.SignInAsync(context, scheme, principal, properties);

    public Task SignOutAsync(HttpContext context, string? scheme, AuthenticationProperties? properties) =>
        own.SignOutAsync(context, scheme, properties);
}

/// <summary>How an endpoint has refused its user. The values are the usual statuses.</summary>
internal enum EndpointDenial
{
    None,
    Challenge = StatusCodes.Status401Unauthorized,
    Forbid = StatusCodes.Status403Forbidden,
}
