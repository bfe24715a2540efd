using System.Reflection;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Hosting;

/// <summary>Registers the services of <c>GrainKeeper.Client.AspNetCore</c>, if the program references it.</summary>
internal static class WebHostServices
{
    public static void Add(IServiceCollection services) =>
        Type.GetType("GrainKeeper.Client.Hosting.BranchStartupFilter, GrainKeeper.Client.AspNetCore")
            ?.GetMethod("Register", BindingFlags.Static | BindingFlags.NonPublic)
            ?.CreateDelegate<Action<IServiceCollection>>().Invoke(services);
}
