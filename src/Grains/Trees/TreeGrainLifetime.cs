using GrainKeeper.Contracts;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace GrainKeeper.Grains.Trees;

/// <summary>Limits the lifetime of grains that belong to a tree. Orleans never collects them, because they have <c>[KeepAlive]</c>.</summary>
internal static class TreeGrainLifetime
{
    /// <summary>
    /// Deactivates a grain when its tree does not run on this server, because it was deleted or never existed. The check runs at the interval of Orleans' own
    /// collection. Call it in <c>OnActivateAsync</c>.
    /// </summary>
    public static void DeactivateWithoutTree(this IGrainBase grain, string tree)
    {
        if (tree == TreeName.Root)
        {
            return;
        }

        var services = grain.GrainContext.ActivationServices;
        var trees = services.GetRequiredService<TreeHosts>();
        var period = services.GetRequiredService<IOptions<GrainCollectionOptions>>().Value.CollectionQuantum;

        // Orleans disposes the timer when it deactivates the grain.
        _ = grain.RegisterGrainTimer(Check, new GrainTimerCreationOptions(period, period) { Interleave = true });

        Task Check()
        {
            if (trees.Find(tree) is null)
            {
                grain.DeactivateOnIdle();
            }

            return Task.CompletedTask;
        }
    }
}
