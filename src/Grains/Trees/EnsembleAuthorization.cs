using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Clients;

namespace GrainKeeper.Grains.Trees;

/// <summary>Authorizes operations that affect the whole ensemble. They require the permission to change the ensemble's servers.</summary>
internal sealed class EnsembleAuthorization(TreeHosts trees, CallerAuthenticator callers)
{
    public const string Remedy = "use the password of DigestAuthenticationProvider.superDigest, "
        + "or the certificate of X509AuthenticationProvider.superUser";

    public const string AccessDeniedMessage =
        "only the administrator may do this, as with changes of the server list: " + Remedy;

    public async Task<bool> IsAuthorizedAsync(TransactionProof[]? transactionProof) =>
        callers.TryAdmit(transactionProof) is { } caller && await IsAdministratorAsync(caller);

    public async Task<bool> IsAdministratorAsync(Credentials caller) =>
        caller.IsSuper || (trees.Find(TreeName.Root)?.Replica is { } root
            && await root.InspectAsync(core => core.Queries.MayReconfigure(caller) ? caller : null) is not null);

    /// <inheritdoc cref="CallerAuthenticator.Forward"/>
    public void ForwardCaller() => callers.Forward();
}
