using GrainKeeper.Orleans.Nodes;

namespace GrainKeeper.Orleans;

/// <summary>Protects data outside the cluster from activations that were replaced.</summary>
public static class GrainFencingExtensions
{
    /// <summary>
    /// Returns a fencing token: a number that grows with each registration of the grain in its grain directory. When the grain is
    /// activated, store the token in the external system before you read the data there, unless a larger token is already stored:
    /// <c>INSERT INTO t (id, fence) VALUES (@id, @token) ON CONFLICT (id) DO UPDATE SET fence = excluded.fence WHERE t.fence &lt;= excluded.fence</c>.
    /// Then make each change conditional on the token: <c>UPDATE t … WHERE id = @id AND fence = @token</c>. Once the new activation has run
    /// the first statement, an activation that was replaced, for example because its silo was suspended, can no longer change the data.
    /// </summary>
    /// <param name="grain">The grain, from <see cref="IGrainBase.OnActivateAsync"/> on.</param>
    /// <exception cref="InvalidOperationException">The activation is not registered in a grain directory of GrainKeeper.</exception>
    public static long GetFencingToken(this IGrainBase grain)
    {
        ArgumentNullException.ThrowIfNull(grain);
        return grain.GrainContext?.GetComponent<GrainRegistration>()?.FencingToken ?? throw new InvalidOperationException(
            $"{grain.GetType().Name} has no fencing token, because this activation is not registered in a grain directory of GrainKeeper: call AddGrainKeeperGrainDirectory() on the silo builder. Stateless workers are never registered, and constructors run before the registration");
    }
}
