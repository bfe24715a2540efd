using System.Runtime.CompilerServices;
using GrainKeeper.Common;

namespace GrainKeeper.Client;

/// <summary>Registers <see cref="FormerAssemblies"/> before a program reads the states of its grains.</summary>
internal static class ClientModule
{
    [ModuleInitializer]
    public static void Initialize() => FormerAssemblies.Register();
}
