using System.Reflection;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Common;

/// <summary>
/// Finds the public types of this assembly under the names that stored data has. Orleans' JSON serializer stores the
/// assembly of each value in a grain's state, and 0.10.0 had these types in two other assemblies.
/// </summary>
/// <remarks>The runtime asks only for missing assemblies. If a program has Core, its type forwards apply.</remarks>
internal static class FormerAssemblies
{
    static FormerAssemblies() => AppDomain.CurrentDomain.AssemblyResolve += Resolve;

    /// <summary>Runs the static constructor. Reflection does not, so dependent assemblies call this too.</summary>
    [ModuleInitializer]
    public static void Register()
    {
    }

    private static Assembly? Resolve(object? sender, ResolveEventArgs request) =>
        request.Name.Split(',')[0] is "GrainKeeper.Core" or "GrainKeeper.Messages"
            ? typeof(FormerAssemblies).Assembly
            : null;
}
