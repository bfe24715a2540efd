using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Transactions;

/// <summary><see cref="IContextPackage.Find"/> finds this class by its name.</summary>
internal sealed class ContextPackage : IContextPackage
{
    public void RequireHooks() => ContextHooks.Require();

    public INamedContext? Adapt(object service) =>
        service is DbContext own ? new NamedContext(own) { IsOfEndpoint = true } : null;
}
