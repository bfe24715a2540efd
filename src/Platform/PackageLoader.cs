using System.Diagnostics.CodeAnalysis;
using System.Reflection;

namespace GrainKeeper.Platform;

/// <summary>Finds our packages that take effect as soon as a program references them.</summary>
/// <remarks>
/// Such a package cannot register itself: not even its module initializer runs before the program calls it. So it has
/// one class that is found by name, and an interface through which the compiler checks all members.
/// </remarks>
internal static class PackageLoader
{
    /// <summary>Creates the class of a package. Returns null only if the program does not have the package.</summary>
    /// <param name="name">"Class, Assembly". It must be a constant, so that trimming keeps the class.</param>
    /// <exception cref="TypeLoadException">The program has the package, but that lacks the class.</exception>
    public static T? Find<T>(
        [DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.PublicParameterlessConstructor)] string name)
        where T : class
    {
        if (Type.GetType(name) is { } type)
        {
            return (T)Activator.CreateInstance(type)!;
        }

        var parts = name.Split(", ");
        try
        {
            _ = Assembly.Load(parts[1]);
        }
        catch (FileNotFoundException)
        {
            return null;
        }

        throw new TypeLoadException(
            $"the package {parts[1]} has no class {parts[0]} that can be loaded: use the same version of all "
            + "GrainKeeper packages, and deploy them with their dependencies");
    }
}
